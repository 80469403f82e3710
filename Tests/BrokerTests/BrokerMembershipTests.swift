import Controller
import Essentials
import NIOCore
import Testing

@testable import Node

/// The invariants of `BrokerMembership` under arbitrary event sequences.
@Suite struct BrokerMembershipTests {
    private static func event(
        _ generator: inout SeededGenerator, _ membership: BrokerMembership
    ) -> BrokerMembership.Event {
        let epoch = BrokerEpoch(Int64.random(in: 1...3, using: &generator))
        let lost = Failure(status: .unavailable, "no response")
        return switch Int.random(in: 0..<24, using: &generator) {
        case 0, 1: .register
        case 2: .registrationResponse(.failure(lost))
        case 3: .registrationResponse(.failure(Failure(.unsupportedVersion, "too old")))
        case 4, 5: .registrationResponse(.success(RegistrationReply(epoch: epoch)))
        case 6, 7: .startHeartbeats
        case 8: .heartbeatResponse(.failure(lost))
        case 9..<13: heartbeatSuccess(&generator, shouldShutDown: false)
        case 13: heartbeatSuccess(&generator, shouldShutDown: true)
        case 14..<20: .timerFired
        case 20: .shutDown
        case 21: .applied(epoch)
        case 22: .applied(membership.epoch)
        default: .end(lost)
        }
    }

    private static func heartbeatSuccess(
        _ generator: inout SeededGenerator, shouldShutDown: Bool
    ) -> BrokerMembership.Event {
        .heartbeatResponse(
            .success(
                HeartbeatReply(
                    isFenced: .random(using: &generator), isCaughtUp: true,
                    shouldShutDown: shouldShutDown)))
    }

    @Test(
        "At most one heartbeat is in flight, and the end is terminal",
        arguments: 0..<200 as Range<UInt64>)
    func randomEvents(seed: UInt64) {
        var generator = SeededGenerator(seed: seed)
        var now = NIODeadline.uptimeNanoseconds(0)
        var membership = BrokerMembership(
            nodeID: 7, sessionTimeout: .seconds(3), heartbeatInterval: .milliseconds(500),
            now: now)
        var isInFlight = false
        for _ in 0..<60 {
            now = now + .milliseconds(.random(in: 0...300, using: &generator))
            let event = Self.event(&generator, membership)
            let before = membership
            if case .heartbeatResponse = event { isInFlight = false }
            for effect in membership.handle(event, at: now) {
                #expect(before.end == nil, "an ended broker does nothing")
                switch effect {
                case .sendHeartbeat(let epoch, _):
                    #expect(!isInFlight && membership.end == nil)
                    #expect(epoch == membership.epoch && epoch != .none)
                    isInFlight = true
                case .wait(let time): #expect(time >= now)
                case .unfenced: #expect(before.isFenced && !membership.isFenced)
                case .fenced: #expect(!before.isFenced && membership.isFenced)
                case .released: #expect(membership.isFenced)
                case .ended, .lostRegistration: #expect(membership.end != nil)
                case .sendRegistration, .registered, .rejected, .retryingRegistration, .lostContact,
                    .regainedContact:
                    break
                }
            }
            #expect(before.epoch == .none || membership.epoch == before.epoch)
            #expect(membership.lastAcknowledgedHeartbeatAt >= before.lastAcknowledgedHeartbeatAt)
            if before.end != nil { #expect(membership.end == before.end) }
        }
    }

    @Test("A response after the end is ignored")
    func lateResponse() {
        var membership = BrokerMembership(
            nodeID: 7, sessionTimeout: .seconds(3), heartbeatInterval: .milliseconds(500),
            now: .uptimeNanoseconds(0))
        _ = membership.handle(.register, at: .uptimeNanoseconds(0))
        _ = membership.handle(
            .end(Failure(status: .unavailable, "stopped")), at: .uptimeNanoseconds(1))
        let effects = membership.handle(
            .registrationResponse(.success(RegistrationReply(epoch: 10))),
            at: .uptimeNanoseconds(2))
        #expect(effects.isEmpty && membership.epoch == .none && membership.isFenced)
    }
}
