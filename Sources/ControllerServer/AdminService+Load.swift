import Controller
import Essentials
import Metadata
import NodeCore

extension AdminService {
    private static let maxPartitions = 10_000

    /// Describes the load of all brokers, and of the `partitions` busiest partitions of `topics` (all topics if empty).
    func describeLoad(
        partitions: Int, topics: Set<String>, _ call: ServiceCall<LoadDescription>
    ) {
        controller.read { [controller] result in
            do throws(Failure) {
                let image = try result.get()
                guard let state = controller.leadership?.state else {
                    throw controller.notController()
                }
                let now = SystemClock.now
                let load = state.balance.load
                let balancerStatus = state.balancerStatus(now: now)
                // Off the control loop, since there may be very many partitions.
                Task.detached {
                    call.succeed(
                        LoadDescription(
                            brokers: load.brokers(in: image),
                            partitions: load.busiest(
                                min(partitions, Self.maxPartitions), of: topics, in: image),
                            balancerStatus: balancerStatus, time: now))
                }
            } catch {
                call.fail(error)
            }
        }
    }

    /// Plans the reassignments that would move every replica off these brokers.
    func planDrain(of brokers: Set<NodeID>, _ call: ServiceCall<[ReassignmentPlanner.Move]>) {
        controller.read { [self] result in
            do throws(Failure) {
                let image = try result.get()
                guard let load = controller.leadership?.state.balance.load else {
                    throw controller.notController()
                }
                let problem = BalanceProblem(image: image, load: load)
                runSerially(call) { () async throws(Failure) in try problem.drain(brokers) }
            } catch {
                call.fail(error)
            }
        }
    }
}
