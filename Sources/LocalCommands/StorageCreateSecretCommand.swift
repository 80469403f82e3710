import ArgumentParser
import CommandSupport
import Glibc
import Identity

/// `millrace storage create-secret`: generates the file for `cluster.secret.file`.
struct StorageCreateSecretCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "create-secret",
        abstract:
            "Generate the secret with which nodes authenticate each other (cluster.secret.file).")

    @Argument(help: "The file to create, with mode 0600. It must not exist.", completion: .file())
    var file: String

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
        print("Created \(file); copy it to every node and set cluster.secret.file to its path")
    }

    private func failure() -> CommandFailure {
        let reason = String(cString: strerror(errno))
        return CommandFailure(
            "can't create \(file): \(reason); specify a new file in a writable directory")
    }
}
