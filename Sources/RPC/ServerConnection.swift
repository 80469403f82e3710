internal import Essentials
internal import HTTP2
internal import Logging
internal import NIOCore
internal import Port
internal import Telemetry

/// The server's side of one connection: starts calls and bounds the request bytes they hold.
///
/// The bytes of a request count until its call ends, against a budget of this connection and one of all
/// connections together. Above either, the client gets no new flow-control window and has to stop. If only
/// requests that have not arrived completely use a budget up, no call will end and make room: then the newest
/// of them is refused.
///
/// `@unchecked Sendable`: all state is touched on `eventLoop` only.
final class ServerConnection: @unchecked Sendable {
    private enum Life {
        case starting
        case running(any CallCarrier)
        case ended
    }

    let limits: RPCLimits
    let eventLoop: any EventLoop
    let caller: Caller
    let callers: (any CallerCheck)?
    /// The last `authorization` header that was good, and whom it has proved.
    private var signedIn: (header: String, caller: Caller)?
    /// When the last of the calls begins that wait for a quota and keep their order.
    var lastHeldStart: NIODeadline?
    var isRevocationCheckScheduled = false
    private let routes: RouteTable
    private let memory: RequestMemory
    /// `memory` will call when there may be room again.
    private var isWaitingForMemory = false
    private var arrivalWatch: Scheduled<Void>?
    private let logger: Logger
    let meter: CallMeter
    let log: CallLog
    private let deadlines: DeadlineQueue
    private var life = Life.starting
    private var heldBytes = 0
    /// Of `heldBytes`, those of requests that are complete: their calls will end and free them.
    private var completeBytes = 0
    /// Received bytes whose part of the window the peer has not got back.
    private var withheldBytes = 0
    /// The silences after which open calls want the connection to end, and how many want each.
    private var silenceLimits: [Duration: Int] = [:]
    /// Called when the connection has ended.
    var endHandlers: [@Sendable () -> Void] = []

    init(
        routes: RouteTable, limits: RPCLimits, memory: RequestMemory, meter: CallMeter,
        log: CallLog, callers: (any CallerCheck)?, caller: Caller, eventLoop: any EventLoop,
        logger: Logger
    ) {
        self.log = log
        self.callers = callers
        self.meter = meter
        self.memory = memory
        self.routes = routes
        self.limits = limits
        self.logger = logger
        self.caller = caller
        self.eventLoop = eventLoop
        deadlines = DeadlineQueue(eventLoop: eventLoop)
    }

    var carrier: (any CallCarrier)? {
        if case .running(let connection) = life { connection } else { nil }
    }

    var hasEnded: Bool {
        if case .ended = life { true } else { false }
    }

    func changeSilenceLimit(of call: ServerCall, to limit: Duration?) {
        guard limit != call.silenceLimit else { return }
        if let old = call.silenceLimit, let count = silenceLimits[old] {
            silenceLimits[old] = count > 1 ? count - 1 : nil
        }
        call.silenceLimit = limit
        if let limit { silenceLimits[limit, default: 0] += 1 }
        carrier?.limitSilence(to: silenceLimits.keys.min())
    }

    /// Who sends a request with these header fields.
    func identify(_ head: RequestHead) throws(Failure) -> Caller {
        var caller = caller
        if let callers, let header = head.authorization {
            if let signedIn, signedIn.header == header, callers.isCurrent(signedIn.caller) {
                caller = signedIn.caller
            } else {
                caller = try callers.identify(caller, authorization: header)
                signedIn = (header, caller)
            }
        }
        caller.clientID = head.clientID
        return caller
    }

    // MARK: The budget

    /// `count` bytes of `call`'s request have arrived and are kept.
    func holds(_ count: Int, for call: ServerCall) {
        call.heldBytes += count
        heldBytes += count
        memory.take(count)
        if hasRoom {
            carrier?.consume(count)
        } else {
            withheldBytes += count
            makeRoom()
        }
    }

    /// `count` bytes have arrived that belong to no call any more.
    func discarded(_ count: Int) {
        carrier?.consume(count)
    }

    func completed(_ call: ServerCall) {
        completeBytes += call.heldBytes
        memory.completed(call.heldBytes)
    }

    /// - Parameter wasComplete: whether `completed` was called for it.
    func closed(_ call: ServerCall, wasComplete: Bool) {
        deadlines.remove(call)
        changeSilenceLimit(of: call, to: nil)
        release(call, wasComplete: wasComplete)
    }

    /// The call's request is not kept any more.
    func release(_ call: ServerCall, wasComplete: Bool) {
        heldBytes -= call.heldBytes
        if wasComplete { completeBytes -= call.heldBytes }
        let count = call.heldBytes
        call.heldBytes = 0
        // Last, because this may at once call other connections, and this one, to look for room.
        memory.release(count, wasComplete: wasComplete)
        makeRoom()
    }

    private var hasRoom: Bool {
        heldBytes <= limits.maxBufferedRequestBytes && !memory.isExhausted
    }

    /// Gives the peer its window back, if there is room, or refuses requests to make some.
    private func makeRoom() {
        refuseUnfinishedRequests()
        guard withheldBytes > 0 else { return }
        if hasRoom {
            carrier?.consume(withheldBytes)
            withheldBytes = 0
        } else if memory.isExhausted, !isWaitingForMemory {
            isWaitingForMemory = true
            memory.whenChanged(for: ObjectIdentifier(self), canMakeRoom: heldBytes > completeBytes)
            {
                self.eventLoop.execute {
                    self.isWaitingForMemory = false
                    self.makeRoom()
                }
            }
        }
    }

    /// No call will end and make room.
    private var isStuck: Bool {
        completeBytes == 0 && heldBytes > limits.maxBufferedRequestBytes
            || heldBytes > 0 && memory.isStuck
    }

    private func refuseUnfinishedRequests() {
        while withheldBytes > 0, let carrier, isStuck {
            let unfinished = carrier.calls.filter { $0.isReceiving && $0.heldBytes > 0 }
            guard let newest = unfinished.max(by: { $0.stream.id < $1.stream.id }) else { return }
            logger.debug(
                "refused a request: too many unfinished ones",
                metadata: ["peer": "\(caller.address)"])
            newest.stream.reset(.refusedStream)
            newest.cancel()
        }
    }

    // MARK: What carries the calls

    func started(_ carrier: any CallCarrier) { life = .running(carrier) }

    func begin(on stream: any CallStream) {
        let head = RequestHead(stream.headers, routes: routes)
        let call = ServerCall(stream: stream, head: head, connection: self)
        stream.attach(call)
        deadlines.add(call)
        call.begin(head)
        watchArrivals()
    }

    /// Ends requests that have stopped arriving, which would keep their memory and their connection for ever.
    private func watchArrivals() {
        guard arrivalWatch == nil, !hasEnded else { return }
        arrivalWatch = eventLoop.scheduleTask(in: TimeAmount(limits.maxRequestPause)) { [self] in
            arrivalWatch = nil
            for call in carrier?.calls ?? [] where call.phase == .receiving {
                // A client that gets no window is not to blame.
                if let before = call.bytesAtLastLook, call.heldBytes < before + 1024,
                    withheldBytes == 0
                {
                    call.fail(
                        Failure(.requestTimedOut, "the request has stopped arriving; send it again")
                    )
                    call.stream.reset(.cancel)
                } else {
                    call.bytesAtLastLook = withheldBytes == 0 ? call.heldBytes : nil
                    watchArrivals()
                }
            }
        }
    }

    /// - Parameter reason: why, if it was not this end that ended the connection.
    func ended(_ reason: String?) {
        life = .ended
        deadlines.cancelAll()
        arrivalWatch?.cancel()
        memory.forget(ObjectIdentifier(self))
        let handlers = endHandlers
        endHandlers = []
        for handler in handlers { handler() }
        guard let reason else { return }
        logger.debug(
            "a connection ended", metadata: ["peer": "\(caller.address)", "reason": "\(reason)"])
    }
}

extension ServerConnection: ServedConnection {
    var isBusy: Bool { carrier?.isBusy ?? false }

    var requestMark: Int { carrier?.callMark ?? 0 }

    func shutDownGracefully() { carrier?.shutDownGracefully() }

    func renew() { if carrier is HTTP2Connection { shutDownGracefully() } }
}

extension ServerConnection: HTTP2ConnectionDelegate {
    func connectionStarted(_ connection: HTTP2Connection) { started(connection) }

    func connection(_ connection: HTTP2Connection, opened stream: HTTP2Stream) {
        guard connection.queuedBytes <= limits.maxQueuedAnswerBytes else {
            // The client asks for more than it reads. The call is refused before anything is done for it, so
            // that it may be sent again.
            stream.reset(.refusedStream)
            return
        }
        begin(on: stream)
    }

    func connectionCapacityChanged(_ connection: HTTP2Connection) {}

    func connection(_ connection: HTTP2Connection, closed stream: HTTP2Stream) {}

    func connectionEnded(_ connection: HTTP2Connection, _ end: HTTP2ConnectionEnd) {
        switch end {
        case .local: ended(nil)
        case .peer, .network, .keepAliveTimeout, .protocolViolation: ended("\(end)")
        }
    }
}
