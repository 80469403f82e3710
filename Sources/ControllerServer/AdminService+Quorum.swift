package import Controller
package import Essentials
import HashTreeCollections
import Metadata
package import NIOCore
import NodeCore
package import Quorum
package import Raft

/// The quorum, as far as an operator asks of it.
package protocol QuorumControl: AnyObject {
    /// Who votes at present.
    var voters: [Voter] { get }
    func describe() -> QuorumDescription
    /// What this node knows itself, leader or not.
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
    /// Which levels of the metadata records the nodes said they support.
    var heardLevels: HeardLevels { get }
    func readLog(from offset: Offset?, maxRecords: Int) throws(QuorumError) -> QuorumLogPage
}

extension QuorumNode: QuorumControl {}

/// The quorum and its voters.
extension AdminService {
    /// How long a change may take for a caller that sets no limit.
    private static let patience = TimeAmount.seconds(30)
    /// How long before its deadline a caller is told why the change did not happen.
    private static let headStart = TimeAmount.milliseconds(200)

    func describeQuorum(_ call: ServiceCall<QuorumDescription>) {
        read(call) { [quorum] _ in quorum.describe() }
    }

    /// Makes a controller that observes the log a voter; answers with all voters.
    ///
    /// - Parameter directory: the id of its metadata log directory; `nil` if only one replica has this id.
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

    /// Whether the controller may vote, by what is decided so far.
    private func checkNewVoter(
        _ id: NodeID, _ levels: ClosedRange<Int32>?
    ) throws(QuorumError) {
        let image = controller.leadership?.state.image ?? controller.committed
        if let broker = image.brokers[id] {
            throw .refused(
                .invalidRequest,
                "node.id \(id) is that of the broker at \(broker.host):\(broker.port); give the "
                    + "controller one of its own")
        }
        // A controller that has not told its levels has not been heard, which the quorum refuses by itself.
        if let levels, image.featureLevel > levels.upperBound {
            throw .refused(
                .unsupportedVersion,
                "the cluster's metadata is at level \(image.featureLevel), and controller \(id) "
                    + "understands \(levels.upperBound) at most; upgrade it")
        }
    }

    /// Makes a voter an observer; answers with the voters that remain.
    ///
    /// - Parameter directory: if it is given, only a voter with this directory is removed.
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

    /// Hands the leadership to another voter, or to the best one; answers with whoever leads then.
    func transferLeadership(
        to successor: NodeID?, _ call: ServiceCall<(leader: NodeID, epoch: LeaderEpoch)>
    ) {
        if successor == local, let epoch = controller.leadership?.epoch {
            // There is nothing to do if this node leads indeed, which the read makes sure of.
            return read(call) { [local] _ in (local, epoch) }
        }
        quorum.transferLeadership(to: successor, deadline: deadline(of: call)) {
            [self] in complete(call, $0)
        }
    }

    private func complete<Answer>(
        _ call: ServiceCall<Answer>, _ result: Result<Answer, QuorumError>
    ) {
        call.complete(
            result.mapError { error in
                if case .notLeader = error { return controller.notController() }
                return Failure(error.code, "\(error)")
            })
    }

    private func deadline<Answer>(of call: ServiceCall<Answer>) -> NIODeadline {
        call.deadline.map { $0 - Self.headStart } ?? call.eventLoop.now + Self.patience
    }
}
