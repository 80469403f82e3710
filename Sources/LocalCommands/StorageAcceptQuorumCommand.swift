import ArgumentParser
import CommandSupport
import Configuration
import Essentials
import Quorum
import Storage

/// `millrace storage accept-quorum`: enables unsafe recovery of a node after permanent metadata loss.
struct StorageAcceptQuorumCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "accept-quorum",
        abstract: "Allow a stopped node to rejoin after permanent metadata loss (unsafe recovery).",
        discussion: """
            On a broker: a broker shuts down if the controllers lack committed metadata, for example because they \
            were reformatted or restored from an old backup. If that metadata is permanently lost, run this command \
            on every broker and restart it. The broker's copy of the metadata is quarantined (renamed), not deleted. \
            At startup, the broker also quarantines the logs of topics that the controllers do not know. Recover \
            those topics with `millrace topic restore`.

            On a controller: a controller that has lost metadata, or was reformatted, does not vote until it has \
            replicated from a leader. If no leader can be elected because the other controllers' disks are permanently \
            lost, stop the controller and run this command. It then votes for the most complete remaining log, and \
            committed metadata may be lost.
            """)

    @OptionGroup var node: NodeOptions

    func run() async throws {
        let configuration = try node.load()
        let directory = configuration.metadataLogDirectory
        let properties = try MetaProperties.check(directory, nodeID: configuration.nodeID)
        guard configuration.role == .broker else {
            do {
                try ControllerDisk.enableUnsafeRecovery(
                    in: directory, clusterID: properties.clusterID)
            } catch {
                throw CommandFailure("\(error)")
            }
            print(
                "Unsafe recovery is enabled for controller \(configuration.nodeID) from its next start; committed metadata may be lost"
            )
            return
        }
        let moved: [String]
        do throws(LogError) {
            moved = try ObserverCopy.quarantine(
                in: directory, logDirectories: configuration.logDirectories,
                timestamp: SystemClock.unixMilliseconds)
        } catch {
            throw CommandFailure("\(error)")
        }
        guard !moved.isEmpty else {
            print("Broker \(configuration.nodeID) has no copy of the metadata; nothing was changed")
            return
        }
        for path in moved { print("Quarantined: \(path)") }
        print(
            "Broker \(configuration.nodeID) will accept the controllers' metadata at its next start;"
                + " then run `millrace topic restore` to recover topics that are missing from it")
    }
}
