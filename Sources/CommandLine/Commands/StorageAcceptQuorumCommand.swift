import ArgumentParser
import Configuration
import Essentials
import Millrace
import Quorum
import Storage

/// `millrace storage accept-quorum`: lets a node go on after metadata was lost for good.
struct StorageAcceptQuorumCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "accept-quorum",
        abstract: "Let a stopped node go on with the metadata that the controllers still have.",
        discussion: """
            A broker stops when the controllers lack metadata that was committed: they were formatted \
            anew, or restored from an old copy. If what they had is lost for good, run this for every \
            broker and start it again. The broker's copy of the metadata is set aside, not deleted. When \
            it starts it sets aside the logs of topics that the controllers don't know, too, and \
            `millrace topic restore` brings those topics back.

            A controller that has lost metadata, or whose disk was formatted anew, does not vote before it \
            has followed a leader. If none can be elected because the other disks are lost for good, run \
            this for the controller while it is stopped: it then votes for the best that is left.
            """)

    @OptionGroup var node: NodeOptions

    func run() async throws {
        let configuration = try node.load()
        let directory = configuration.metadataLogDirectory
        let properties = try MetaProperties.check(directory, nodeID: configuration.nodeID)
        guard configuration.role == .broker else {
            do {
                try ControllerDisk.waive(in: directory, clusterID: properties.clusterID)
            } catch {
                throw CommandFailure("\(error)")
            }
            print(
                "Controller \(configuration.nodeID) votes by what is on its disk from its next start on"
            )
            return
        }
        let moved: [String]
        do throws(LogError) {
            moved = try ObserverCopy.setAside(
                in: directory, logDirectories: configuration.logDirectories,
                timestamp: SystemClock.unixMilliseconds)
        } catch {
            throw CommandFailure("\(error)")
        }
        guard !moved.isEmpty else {
            print("Broker \(configuration.nodeID) has no copy of the metadata; nothing was changed")
            return
        }
        for path in moved { print("Set aside: \(path)") }
        print(
            "Broker \(configuration.nodeID) follows whichever controllers it finds at its next start;"
                + " `millrace topic restore` then brings back topics that they don't know")
    }
}
