import Controller
import Essentials
import NodeCore

extension AdminService {
    func reassign(
        _ requests: [ReassignmentRequest], validateOnly: Bool,
        _ call: ServiceCall<[ReassignmentOutcome]>
    ) {
        submitCommand(call, validateOnly: validateOnly) { state, now throws(Failure) in
            let result = try state.reassign(requests)
            if !validateOnly, result.reply.contains(where: { $0.failure == nil }) {
                state.pauseAfterManualMove(now: now)
            }
            return result
        }
    }

    func electLeaders(_ request: ElectionRequest, _ call: ServiceCall<[ElectionOutcome]>) {
        submitCommand(call) { state, _ throws(Failure) in try state.electLeaders(request) }
    }
}
