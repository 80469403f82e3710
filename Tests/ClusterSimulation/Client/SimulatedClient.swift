import Glibc
import Millrace
import NIOCore

/// A client for simulations that prints each operation and result as one line.
///
/// `ClusterSimulation/history.py` checks the lines.
@main
enum SimulatedClient {
    static func main() async {
        do {
            let arguments = try Arguments(CommandLine.arguments.dropFirst())
            switch arguments.role {
            case .produce: try await Producing(arguments).run()
            case .member: try await Member(arguments).run()
            case .read: try await Reading(arguments).run()
            case .transform: try await Transforming(arguments).run()
            case .effects: try await Transforming(arguments).readEffects()
            case .work: try await Working(arguments).run()
            }
        } catch {
            emit("error \(error)")
            exit(1)
        }
        exit(0)
    }
}

/// The command line: a role, followed by `key=value` parameters.
struct Arguments {
    enum Role: String { case produce, member, read, transform, effects, work }

    struct Missing: Error, CustomStringConvertible {
        var name: String
        var description: String { "\(name) is missing" }
    }

    let role: Role
    private var values: [String: String] = [:]

    init(_ arguments: ArraySlice<String>) throws {
        guard let role = arguments.first.flatMap(Role.init) else { throw Missing(name: "the role") }
        self.role = role
        for argument in arguments.dropFirst() {
            let parts = argument.split(separator: "=", maxSplits: 1)
            if parts.count == 2 { values[String(parts[0])] = String(parts[1]) }
        }
    }

    func text(_ name: String) throws -> String {
        guard let value = values[name] else { throw Missing(name: name) }
        return value
    }

    func number(_ name: String) throws -> Int {
        guard let value = Int(try text(name)) else { throw Missing(name: name) }
        return value
    }

    func has(_ name: String) -> Bool { values[name] != nil }

    func client() throws -> MillraceClient {
        var configuration = MillraceClient.Configuration(
            bootstrap: try BrokerAddress.list(try text("bootstrap")))
        configuration.requestTimeout = .seconds(10)
        configuration.clientID = try text("name")
        return MillraceClient(configuration: configuration)
    }
}

/// Prints a line with a single write.
///
/// The director checks a line that starts with `!` before any other thread runs.
func emit(_ line: String) {
    let bytes = Array((line + "\n").utf8)
    _ = write(STDOUT_FILENO, bytes, bytes.count)
}

func emit(_ records: [ConsumedRecord]) {
    guard !records.isEmpty else { return }
    let lines = records.map {
        "read \($0.partition) \($0.offset) \($0.key.map { String(buffer: $0) } ?? "-")"
    }
    emit(lines.joined(separator: "\n"))
}
