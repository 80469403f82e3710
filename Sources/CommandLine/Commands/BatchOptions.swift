import ArgumentParser
import Millrace

/// Who must have a record before it counts; takes Kafka's spelling too: all or -1, 1, 0.
struct AcksOption: ExpressibleByArgument {
    let acks: Acks

    init(_ acks: Acks) {
        self.acks = acks
    }

    init?(argument: String) {
        switch argument {
        case "all", "-1": acks = .all
        case "leader", "1": acks = .leader
        case "none", "0": acks = .none
        default: return nil
        }
    }

    static var allValueStrings: [String] { ["all", "1", "0"] }
    var defaultValueDescription: String { "all" }
}

/// The codec of a producer's batches, by its name.
struct CompressionOption: ExpressibleByArgument {
    let compression: Compression

    init(_ compression: Compression) {
        self.compression = compression
    }

    init?(argument: String) {
        guard let compression = Compression(rawValue: argument) else { return nil }
        self.init(compression)
    }

    static var allValueStrings: [String] { Compression.allCases.map(\.rawValue) }
    var defaultValueDescription: String { compression.rawValue }
}

/// How a producer of the command line batches.
struct BatchOptions: ParsableArguments {
    @Option(
        help:
            "Who must have a record before it is acknowledged: all in-sync replicas, 1 (the leader), or 0 (nobody)."
    )
    var acks = AcksOption(.all)

    @Option(help: "A batch of this many bytes is sent at once.")
    var batchBytes = 128 * 1024

    @Option(
        help: ArgumentHelp(
            "The most bytes of a partition in one request, unless one batch is larger. Other clients send one batch"
                + " in each: give 1 to do as they do."))
    var requestBytes = 1 << 20

    @Option(
        help: ArgumentHelp(
            "How long a batch waits for more records. With 0 it waits only while another batch is under way."
        ))
    var lingerMs: Double = 0

    @Option(help: "The codec of batches.")
    var compression = CompressionOption(.none)

    @Flag(
        inversion: .prefixedNo,
        help: "Number the batches, so that one that is sent again is written once; needs acks all.")
    var idempotence = true

    func validate() throws {
        guard batchBytes > 0, requestBytes > 0, lingerMs >= 0, lingerMs <= 60_000 else {
            throw ValidationError(
                "--batch-bytes and --request-bytes must be above 0, --linger-ms from 0 to 60000.")
        }
    }

    var configuration: ProducerConfiguration {
        var configuration = ProducerConfiguration()
        configuration.acks = acks.acks
        configuration.isIdempotent = idempotence
        configuration.compression = compression.compression
        configuration.batchBytes = batchBytes
        configuration.maxRequestBytes = requestBytes
        // The topic's configs limit the size of a record, and its broker refuses larger ones.
        configuration.maxRecordBytes = 1 << 30
        configuration.linger = .microseconds(Int64(lingerMs * 1000))
        configuration.bufferBytes = max(configuration.bufferBytes, 8 * batchBytes)
        return configuration
    }
}
