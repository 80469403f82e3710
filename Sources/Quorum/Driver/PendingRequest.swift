import Essentials

/// An inbound request that waits for the state machine's response.
struct PendingRequest: Sendable {
    enum Refusal {
        case stopped, unavailable, tooMany
    }

    /// The response size limit of a fetch.
    let maxBytes: Int
    let completion: @Sendable (Result<PeerResponse, Failure>) -> Void

    func refuse(_ refusal: Refusal) { completion(.failure(refusal.failure)) }
}

extension PendingRequest.Refusal {
    var failure: Failure {
        switch self {
        case .stopped: Failure(status: .unavailable, "this controller is stopping")
        case .unavailable: Failure(status: .unavailable, "this controller can't write its log")
        case .tooMany:
            Failure(status: .resourceExhausted, "too many pending requests; try again")
        }
    }
}
