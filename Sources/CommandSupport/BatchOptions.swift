package import ArgumentParser
package import Millrace

/// The `--acks` option, which also accepts Kafka's values: all or -1, 1, 0.
package struct AcksOption: ExpressibleByArgument {
    package let acks: Acks

    init(_ acks: Acks) {
        self.acks = acks
    }

    package init?(argument: String) {
        switch argument {
        case "all", "-1": acks = .all
        case "leader", "1": acks = .leader
        case "none", "0": acks = .none
        default: return nil
        }
    }

    package static var allValueStrings: [String] { ["all", "1", "0"] }
    package var defaultValueDescription: String { "all" }
}

/// The `--compression` option.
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

/// The batching options of commands that produce records.
package struct BatchOptions: ParsableArguments {
    @Option(
        help:
            "Required acknowledgements: all (all in-sync replicas), 1 (the leader only) or 0 (none)."
    )
    package var acks = AcksOption(.all)

    @Option(help: "Batch size in bytes. A full batch is sent immediately.")
    var batchBytes = 128 * 1024

    @Option(
        help: ArgumentHelp(
            "Maximum bytes per partition in one request; a larger batch is sent alone. Use 1 to send one batch"
                + " per partition and request, as other Kafka clients do."))
    var requestBytes = 1 << 20

    @Option(
        help: ArgumentHelp(
            "How long a batch waits for more records. With 0, it waits only while another batch is in flight."
        ))
    package var lingerMs: Double = 0

    @Option(help: "The compression codec.")
    var compression = CompressionOption(.none)

    @Flag(
        inversion: .prefixedNo,
        help: "Use idempotent writes, so that retries create no duplicates. Requires --acks all.")
    var idempotence = true

    package func validate() throws {
        guard batchBytes > 0, requestBytes > 0, lingerMs >= 0, lingerMs <= 60_000 else {
            throw ValidationError(
                "--batch-bytes and --request-bytes must be positive, and --linger-ms between 0 and 60000."
            )
        }
    }

    package var configuration: ProducerConfiguration {
        var configuration = ProducerConfiguration()
        configuration.acks = acks.acks
        configuration.isIdempotent = idempotence
        configuration.compression = compression.compression
        configuration.batchBytes = batchBytes
        configuration.maxRequestBytes = requestBytes
        // The broker enforces the topic's record size limit.
        configuration.maxRecordBytes = 1 << 30
        configuration.linger = .microseconds(Int64(lingerMs * 1000))
        configuration.bufferBytes = max(configuration.bufferBytes, 8 * batchBytes)
        return configuration
    }

    package init() {}
}
