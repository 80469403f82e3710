package import Controller
package import Essentials
import HashTreeCollections
import Metadata
package import NIOCore
import NodeCore
package import Quorum
package import Raft

/// The quorum operations that operators use.
package protocol QuorumControl: AnyObject {
    var voters: [Voter] { get }
    func describe() -> QuorumDescription
    /// Returns this node's local view, whether or not it leads.
    func view() -> QuorumView
    /// Findings about this controller and, on the leader, about the voter set.
    var problems: [HealthFinding] { get }
    func addVoter(
        id: NodeID, directory: DirectoryID?, host: String, port: Int, options: VoterChangeOptions,
        deadline: NIODeadline,
        check: @escaping (_ levels: ClosedRange<Int32>?) throws(QuorumError) -> Void,
        completion: @escaping (Result<[Voter], QuorumError>) -> Void)
    func removeVoter(
        id: NodeID, directory: DirectoryID?, options: VoterChangeOptions, deadline: NIODeadline,
        completion: @escaping (Result<[Voter], QuorumError>) -> Void)
    func transferLeadership(
        to successor: NodeID?, deadline: NIODeadline,
        completion: @escaping (Result<(leader: NodeID, epoch: LeaderEpoch), QuorumError>) -> Void)
    /// The metadata levels that nodes have reported as supported.
    var reportedLevels: ReportedLevels { get }
    func readLog(from offset: Offset?, maxRecords: Int) throws(QuorumError) -> QuorumLogPage
}

extension QuorumNode: QuorumControl {}

extension AdminService {
    private static let defaultTimeout = TimeAmount.seconds(30)
    /// A change gives up this long before the call's deadline, so that the caller gets the reason and not a timeout.
    private static let deadlineMargin = TimeAmount.milliseconds(200)

    func describeQuorum(_ call: ServiceCall<QuorumDescription>) {
        read(call) { [quorum] _ in quorum.describe() }
    }

    /// Promotes an observing controller to a voter, and responds with the voter set.
    ///
    /// - Parameter directory: the id of its metadata log directory; may be `nil` if only one replica has this node id.
    func addVoter(
        _ id: NodeID, directory: DirectoryID?, host: String, port: Int, options: VoterChangeOptions,
        _ call: ServiceCall<[Voter]>
    ) {
        quorum.addVoter(
            id: id, directory: directory, host: host, port: port, options: options,
            deadline: deadline(of: call),
            check: { [self] levels throws(QuorumError) in try checkNewVoter(id, levels) }
        ) { [self] in complete(call, $0) }
    }

    /// Checks the new voter against the speculative image.
    private func checkNewVoter(
        _ id: NodeID, _ levels: ClosedRange<Int32>?
    ) throws(QuorumError) {
        let image = controller.leadership?.state.image ?? controller.committed
        if let broker = image.brokers[id] {
            throw .refused(
                .invalidRequest,
                "node.id \(id) belongs to the broker at \(broker.host):\(broker.port); give the "
                    + "controller a unique id")
        }
        // Unknown levels mean that the controller has never fetched, which the quorum itself rejects.
        if let levels, image.featureLevel > levels.upperBound {
            throw .refused(
                .unsupportedVersion,
                "the cluster's metadata is at level \(image.featureLevel), and controller \(id) "
                    + "supports at most \(levels.upperBound); upgrade it")
        }
    }

    /// Demotes a voter to an observer, if it has `directory` or that is `nil`, and responds with the remaining voters.
    func removeVoter(
        _ id: NodeID, directory: DirectoryID?, options: VoterChangeOptions,
        _ call: ServiceCall<[Voter]>
    ) {
        quorum.removeVoter(
            id: id, directory: directory, options: options, deadline: deadline(of: call)
        ) {
            [self] in complete(call, $0)
        }
    }

    /// Transfers the leadership to `successor`, or to the best voter, and responds with the new leader.
    func transferLeadership(
        to successor: NodeID?, _ call: ServiceCall<(leader: NodeID, epoch: LeaderEpoch)>
    ) {
        if successor == local, let epoch = controller.leadership?.epoch {
            // Nothing to do if this node still leads, which the read confirms.
            return read(call) { [local] _ in (local, epoch) }
        }
        quorum.transferLeadership(to: successor, deadline: deadline(of: call)) {
            [self] in complete(call, $0)
        }
    }

    private func complete<Output>(
        _ call: ServiceCall<Output>, _ result: Result<Output, QuorumError>
    ) {
        call.complete(
            result.mapError { error in
                if case .notLeader = error { return controller.notController() }
                return Failure(error.code, "\(error)")
            })
    }

    private func deadline<Output>(of call: ServiceCall<Output>) -> NIODeadline {
        call.deadline.map { $0 - Self.deadlineMargin } ?? call.eventLoop.now + Self.defaultTimeout
    }
}
