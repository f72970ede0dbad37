// SPDX-License-Identifier: Apache-2.0

internal import Reactor
internal import Synchronization

/// A request that has room for all its bytes, of which only some have arrived.
struct PartialRequest {
    let receivedCount: Int
    let size: Int
}

/// What a `StallWatch` needs of a connection's handler. Used on the connection's loop only.
protocol WatchedConnection: AnyObject {
    var partialRequest: PartialRequest? { get }
    /// Whether it is the client's turn to send. It is not while the server makes it wait.
    var awaitsInput: Bool { get }
    /// Whether others wait for the room of its partial request.
    var holdsUpRequests: Bool { get }
    /// Whether others wait for the memory of its unread replies.
    var holdsUpReplies: Bool { get }
    /// Gives back the room of the partial request, which must ask for it again when more of it arrives.
    func giveUpRoom()
}

extension WatchedConnection {
    var holdsUpReplies: Bool { false }
}

/// What the `StallWatch`es of one port share.
final class StallPolicy: Sendable {
    /// A client that holds up nobody may stall for this many nanoseconds.
    let timeout: UInt64
    fileprivate let notices: RareNotices
    private let parkedSizeMax: Int
    private let parkedSize: Atomic<Int> = Atomic(0)

    /// - Parameter parkedSizeMax: the bytes that all parked requests may hold together.
    init(timeout: UInt64, parkedSizeMax: Int, notices: RareNotices) {
        self.timeout = timeout
        self.parkedSizeMax = parkedSizeMax
        self.notices = notices
    }

    /// Counts the bytes of a parked request; false if there is no room for them.
    fileprivate func park(_ size: Int) -> Bool {
        if parkedSize.add(size, ordering: .relaxed).newValue <= parkedSizeMax { return true }
        unpark(size)
        return false
    }

    fileprivate func unpark(_ size: Int) { parkedSize.subtract(size, ordering: .relaxed) }
}

/// Keeps a client that stalls within a request or a reply from holding up the others. Use it on the connection's loop only.
///
/// A vanished client looks like one that pauses, so the remedies grow with the harm:
///
/// 1. A request that arrives slowly while others wait for its room is *parked*: it keeps only the bytes that have arrived, and
///    gets in line again when more come. Its client notices nothing.
/// 2. A client that is stalled, and still holds memory that others wait for, is disconnected.
/// 3. Any client is disconnected when no byte has moved for the policy's timeout.
final class StallWatch {
    private static let intervalMax: UInt64 = 500_000_000
    private static let stalledAfter: UInt64 = 3_000_000_000
    /// A request is slow if its rest would take more intervals than this, at the rate of the last one.
    private static let slowIntervalCount: Int = 20

    private let link: Connection
    private let policy: StallPolicy
    private var timer: LoopTimer?
    private var isStopped: Bool = false
    /// For how many nanoseconds no byte has moved. It counts checks, so a busy loop does not add to it.
    private var silence: UInt64 = 0
    /// The connection's counts at the last check.
    private var receivedCount: Int = 0
    private var deliveredCount: Int = 0
    /// Whether the partial request has had its room for less than the whole interval.
    private var isArrivalNew: Bool = false
    private var parkedSize: Int?

    init(_ link: Connection, _ policy: StallPolicy) {
        self.link = link
        self.policy = policy
    }

    var isParked: Bool { parkedSize != nil }

    /// Whether the client has neither sent nor read anything for a few seconds, although it should.
    var isStalled: Bool { silence >= Self.stalledAfter }

    private var interval: UInt64 { min(policy.timeout, Self.intervalMax) }

    /// Watches for as long as the connection has a partial request, awaits input or has unsent bytes.
    func start(on client: any WatchedConnection) {
        guard timer == nil, !isStopped else { return }
        (receivedCount, deliveredCount) = (link.receivedByteCount, link.deliveredByteCount)
        scheduleCheck(of: client)
    }

    /// A partial request has got its room.
    func beginArrival(on client: any WatchedConnection) {
        unpark()
        isArrivalNew = timer != nil
        start(on: client)
    }

    /// The parked request, if there is one, has room again or has ended.
    func unpark() { if let size = parkedSize.take() { policy.unpark(size) } }

    /// The connection has closed.
    func stop() {
        isStopped = true
        timer?.cancel()
        unpark()
    }

    private func scheduleCheck(of client: any WatchedConnection) { timer = link.loop.timer(after: interval) { self.check(client) } }

    private func check(_ client: any WatchedConnection) {
        let isClientsTurn = client.awaitsInput || link.unsentByteCount > 0
        guard isClientsTurn || client.partialRequest != nil else {
            (timer, silence) = (nil, 0)
            return
        }
        let (arrivedCount, delivered) = (link.receivedByteCount - receivedCount, link.deliveredByteCount)
        silence = isClientsTurn && arrivedCount == 0 && delivered == deliveredCount ? silence + interval : 0
        (receivedCount, deliveredCount) = (link.receivedByteCount, delivered)
        if !isArrivalNew { parkIfSlow(client, arrivedCount: arrivedCount) }
        isArrivalNew = false
        if isStalled, let harm = Self.harm(of: client) {
            policy.notices.tell("The client \(link.clientHost) was disconnected: \(harm)")
            return link.close()
        }
        if silence < policy.timeout { scheduleCheck(of: client) } else { link.close() }
    }

    private func parkIfSlow(_ client: any WatchedConnection, arrivedCount: Int) {
        guard let request = client.partialRequest, request.size - request.receivedCount > Self.slowIntervalCount * arrivedCount,
            client.holdsUpRequests, policy.park(request.receivedCount)
        else { return }
        parkedSize = request.receivedCount
        client.giveUpRoom()
        policy.notices.tell(
            "A request from \(link.clientHost) arrives slowly or not at all, so those that wait for memory go first"
        )
    }

    private static func harm(of client: any WatchedConnection) -> String? {
        if client.holdsUpReplies { return "it reads no replies, and their memory is used up" }
        guard client.partialRequest != nil, client.holdsUpRequests else { return nil }
        return "it has stopped within a request, whose memory others wait for"
    }
}
