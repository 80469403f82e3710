import Configuration
import Controller
import Coordination
package import Essentials
import Metadata
package import NodeCore

/// The administrative operations that only the active controller serves.
///
/// `AdminHandler` decodes, forwards and encodes their calls; a new method needs a function here and an entry there.
/// `@unchecked Sendable`: confined to the control loop, which also runs the server's connections.
package final class AdminService: @unchecked Sendable {
    let clusterID: String
    let local: NodeID
    let controller: ActiveController
    let quorum: any QuorumControl
    private let authorizer: Authorizer
    /// Health findings about this process, other than the quorum's.
    package var processProblems: () -> [String] = { [] }
    package var limitRejections: LimitRejections?
    /// The last response of `describeChanges`, which consoles poll; committed records never change.
    var cachedChanges: (offsets: Range<Offset>, limit: Int, page: ChangesPage)?
    private var lastSerialTask: Task<Void, Never>?

    package init(
        clusterID: String, local: NodeID, controller: ActiveController, quorum: any QuorumControl,
        authorizer: Authorizer
    ) {
        self.authorizer = authorizer
        self.clusterID = clusterID
        self.local = local
        self.controller = controller
        self.quorum = quorum
    }

    /// Authorizes a request, whether this controller serves or forwards it.
    func authorize(request: any AdminRequest, of caller: Caller) throws(Failure) {
        try authorizer.require(request: request, of: caller)
    }

    func describeNode(for caller: Caller) throws(Failure) -> NodeDescription {
        try authorizer.require(.describeCluster, of: caller)
        return describeNode()
    }

    var isActive: Bool { controller.isActive }

    func notController() -> Failure { controller.notController() }

    /// Runs `command` and responds once its records are committed; with `validateOnly` it writes nothing.
    func submitCommand<Output>(
        _ call: ServiceCall<Output>, validateOnly: Bool = false,
        _ command: (inout ControllerState, MonotonicTime) throws(Failure) ->
            ControllerResult<Output>
    ) {
        controller.submit { state, now throws(Failure) in
            let result = try command(&state, now)
            return validateOnly ? state.validateOnly(result) : result
        } completion: {
            call.complete($0)
        }
    }

    /// Responds with the result of `body` on a linearizable read of the committed image.
    func read<Output>(
        _ call: ServiceCall<Output>,
        _ body: @escaping (MetadataImage) throws(Failure) -> Output
    ) {
        controller.read { result in
            call.complete(Result { () throws(Failure) in try body(try result.get()) })
        }
    }

    /// Runs `work` off the control loop after all earlier work, unless the call has ended, and responds with its
    /// result.
    ///
    /// Any number of callers therefore occupy at most one thread.
    func runSerially<Output>(
        _ call: ServiceCall<Output>, _ work: @escaping @Sendable () async throws(Failure) -> Output
    ) {
        guard !call.isFinished else { return }
        let task = Task.detached { [lastSerialTask] in
            await lastSerialTask?.value
            guard !Task.isCancelled else { return }
            do throws(Failure) {
                call.succeed(try await work())
            } catch {
                call.fail(error)
            }
        }
        lastSerialTask = task
        call.whenCancelled { task.cancel() }
    }

    // MARK: Topics

    /// Creates a topic; with `validateOnly`, the id in the response is zero.
    func createTopic(
        _ topic: NewTopic, validateOnly: Bool, _ call: ServiceCall<CreatedTopic>
    ) {
        var topic = topic
        topic.owner = call.caller.principal.asQuotaOwner
        controller.submit { state, _ throws(Failure) in
            let result = try state.createTopic(topic)
            return validateOnly ? state.validateOnly(result) : result
        } completion: { [self] result in
            if !validateOnly { reportLimit(result) }
            call.complete(
                result.map { created in
                    var created = created
                    if validateOnly { created.id = .zero }
                    return created
                })
        }
    }

    func createPartitions(
        _ growth: TopicGrowth, validateOnly: Bool, _ call: ServiceCall<GrownTopic>
    ) {
        let part: ServiceCall<GrownTopic> = call.childCall { [self] result in
            if !validateOnly { reportLimit(result) }
            call.complete(result)
        }
        submitCommand(part, validateOnly: validateOnly) { state, _ throws(Failure) in
            try state.createPartitions(growth)
        }
    }

    private func reportLimit(_ result: Result<some Any, Failure>) {
        guard case .failure(let error) = result, error.code == .policyViolation else { return }
        limitRejections?.add(error, setting: Settings.all.maxBrokerPartitions.name)
    }

    func deleteTopic(named name: String, id: TopicID?, _ call: ServiceCall<TopicID>) {
        submitCommand(call) { state, _ throws(Failure) in
            // A forwarded request is not authorized again, and the forwarding node may allow deletions.
            try authorizer.requireTopicDeletionEnabled()
            return try state.deleteTopic(named: name, id: id)
        }
    }

    /// Recreates a topic from the stray logs on brokers.
    func restoreTopic(
        _ topic: LostTopic, validateOnly: Bool, _ call: ServiceCall<RestoredTopic>
    ) {
        submitCommand(call, validateOnly: validateOnly) { state, _ throws(Failure) in
            try state.restoreTopic(topic)
        }
    }

    // MARK: Configs

    /// - Parameter isForced: partitions may fall below `min.insync.replicas`.
    func alterConfigs(
        of resource: ConfigResource, _ alterations: [ConfigAlteration], validateOnly: Bool,
        isForced: Bool,
        _ call: ServiceCall<Void>
    ) {
        submitCommand(call, validateOnly: validateOnly) { state, _ throws(Failure) in
            let result = try state.alterConfigs(
                of: resource, alterations, isForced: isForced, controllers: quorumReplicas)
            // C19: unless forced, a config change must not take a writable partition below min ISR.
            if !isForced { try state.checkPartitionsStayWritable(after: result) }
            return result
        }
    }

    /// - Parameter names: the configs to describe; all if empty.
    func describeConfigs(
        of resource: ConfigResource, names: [String], _ call: ServiceCall<[ConfigEntry]>
    ) {
        read(call) { [controller, quorumReplicas] image throws(Failure) in
            try image.describeConfigs(
                of: resource, names: names, options: controller.options, controllers: quorumReplicas
            )
        }
    }

    /// The voters and observers of the metadata log.
    private var quorumReplicas: Set<NodeID> {
        let reported = quorum.reportedLevels
        return Set(reported.voters.keys).union(reported.observers.keys)
    }
}
