import ArgumentParser
import Glibc
import Identity

/// `millrace storage create-secret`: the file for `cluster.secret.file`.
struct StorageCreateSecretCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "create-secret",
        abstract: "Write a random cluster secret to a new file that only its owner can read.")

    @Argument(help: "The file to create; it must not exist.", completion: .file()) var file: String

    func run() throws {
        let digits = [UInt8].random(count: 32).map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }
        let line = digits.joined() + "\n"
        let descriptor = open(file, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { throw failure() }
        defer { close(descriptor) }
        guard write(descriptor, line, line.utf8.count) == line.utf8.count, fsync(descriptor) == 0
        else {
            defer { unlink(file) }
            throw failure()
        }
        print("Created \(file); name it in cluster.secret.file on every node")
    }

    private func failure() -> CommandFailure {
        let reason = String(cString: strerror(errno))
        return CommandFailure(
            "can't create \(file): \(reason); name a new file in a writable directory")
    }
}
