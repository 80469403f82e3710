import Configuration
import Controller
import Coordination
package import Essentials
import Metadata
package import NodeCore

/// What operators ask of the cluster, and only the active controller can answer.
///
/// Every controller has this service, and any node takes its calls: `AdminDoor` decodes them, passes them on to
/// the active controller where this node is not it, and encodes the answers. A new method is a function here and an
/// entry there.
///
/// `@unchecked Sendable`: used on the control loop only, where the server's connections live too.
package final class AdminService: @unchecked Sendable {
    let clusterID: String
    let local: NodeID
    let controller: ActiveController
    let quorum: any QuorumControl
    private let authorizer: Authorizer
    /// Findings about this process that are not about the quorum.
    package var processProblems: () -> [String] = { [] }
    package var limitRefusals: LimitRefusals?
    /// The last answer of `describeChanges`, for which consoles ask again and again; committed records never change.
    var lastChanges: (offsets: Range<Offset>, limit: Int, page: ChangesPage)?
    /// The last work that `inTurn` was given.
    private var lastWork: Task<Void, Never>?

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

    /// Checks a request, whether this controller serves it or forwards it.
    func authorize(request: any AdminRequest, of caller: Caller) throws(Failure) {
        try authorizer.require(request: request, of: caller)
    }

    func describeNode(for caller: Caller) throws(Failure) -> NodeDescription {
        try authorizer.require(.describeCluster, of: caller)
        return describeNode()
    }

    var isActive: Bool { controller.isActive }

    /// The refusal of a controller that is not the active one; it names the one that is.
    func notController() -> Failure { controller.notController() }

    /// Answers with what `command` decides, once it is committed.
    ///
    /// - Parameter validateOnly: the caller only wants to know whether it would be done.
    func decide<Answer>(
        _ call: ServiceCall<Answer>, validateOnly: Bool = false,
        _ command: (inout ControllerState, MonotonicTime) throws(Failure) ->
            ControllerResult<Answer>
    ) {
        controller.submit { state, now throws(Failure) in
            let result = try command(&state, now)
            return validateOnly ? state.checkOnly(result) : result
        } completion: {
            call.complete($0)
        }
    }

    /// Answers with what `body` makes of the committed image, which no deposed controller does.
    func read<Answer>(
        _ call: ServiceCall<Answer>,
        _ body: @escaping (MetadataImage) throws(Failure) -> Answer
    ) {
        controller.read { result in
            call.complete(Result { () throws(Failure) in try body(try result.get()) })
        }
    }

    /// Answers with what `work` makes off the control loop, after all earlier work, and not for a call that is over.
    ///
    /// So any number of callers keep one thread busy at most.
    func inTurn<Answer>(
        _ call: ServiceCall<Answer>, _ work: @escaping @Sendable () async throws(Failure) -> Answer
    ) {
        guard !call.isOver else { return }
        let task = Task.detached { [lastWork] in
            await lastWork?.value
            guard !Task.isCancelled else { return }
            do throws(Failure) {
                call.succeed(try await work())
            } catch {
                call.fail(error)
            }
        }
        lastWork = task
        call.whenCancelled { task.cancel() }
    }

    // MARK: Topics

    /// Answers with the topic; if it is only validated, its id is zero, since none is created.
    func createTopic(
        _ topic: NewTopic, validateOnly: Bool, _ call: ServiceCall<CreatedTopic>
    ) {
        var topic = topic
        topic.owner = call.caller.principal.asOwner
        controller.submit { state, _ throws(Failure) in
            let result = try state.createTopic(topic)
            return validateOnly ? state.checkOnly(result) : result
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
        let part: ServiceCall<GrownTopic> = call.part { [self] result in
            if !validateOnly { reportLimit(result) }
            call.complete(result)
        }
        decide(part, validateOnly: validateOnly) { state, _ throws(Failure) in
            try state.createPartitions(growth)
        }
    }

    private func reportLimit(_ result: Result<some Any, Failure>) {
        guard case .failure(let error) = result, error.code == .policyViolation else { return }
        limitRefusals?.add(error, setting: Settings.all.maxBrokerPartitions.name)
    }

    func deleteTopic(named name: String, id: TopicID?, _ call: ServiceCall<TopicID>) {
        decide(call) { state, _ throws(Failure) in try state.deleteTopic(named: name, id: id) }
    }

    /// Makes a topic again from the logs that brokers have set aside.
    func restoreTopic(
        _ topic: LostTopic, validateOnly: Bool, _ call: ServiceCall<RestoredTopic>
    ) {
        decide(call, validateOnly: validateOnly) { state, _ throws(Failure) in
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
        decide(call, validateOnly: validateOnly) { state, _ throws(Failure) in
            let result = try state.alterConfigs(of: resource, alterations)
            if !isForced { try state.checkPartitionsStayWritable(after: result) }
            return result
        }
    }

    /// - Parameter names: only these; all if empty.
    func describeConfigs(
        of resource: ConfigResource, names: [String], _ call: ServiceCall<[ConfigEntry]>
    ) {
        read(call) { [controller] image throws(Failure) in
            try image.describeConfigs(of: resource, names: names, options: controller.options)
        }
    }
}
