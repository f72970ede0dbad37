// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Reactor

/// What requests of a shard's clients take of the memory, and the connections that wait until it is less.
///
/// One connection may have many long requests in work, and there are thousands of connections: a limit for each is none for all.
final class RequestSpace: @unchecked Sendable {  // Owner: the shard's event loop.
    /// What a request takes beside its bytes, more or less.
    private static let overhead = 1 << 10
    static let waitNotice =
        "Throttling clients: requests in flight have reached their memory limit (see native_transport_max_request_data_in_flight)"

    let sizeMax: Int
    private(set) var used = 0
    /// Whether nobody may take more: from when all is taken until an eighth is free. Whoever is called then has many requests taken
    /// at once, which costs less than one each time that one ends.
    private(set) var isFull = false
    /// In the order in which they came.
    private var waiting: [any ServedConnection] = []
    /// Whether a client that does not want to wait was refused since it became full.
    private var hasRefused = false

    init(sizeMax: Int) { self.sizeMax = sizeMax }

    /// Whether other clients need the room that is taken.
    var isAwaited: Bool { isFull && (hasRefused || !waiting.isEmpty) }

    func noteRefusal() { hasRefused = isFull }

    /// How much a request takes while it is in work.
    static func byteCount(of frame: FrameView) -> Int { frame.body.count + overhead }

    /// Who takes the last of it may take more than is left: else a long request might never come.
    func take(_ byteCount: Int) {
        used += byteCount
        if used >= sizeMax { isFull = true }
    }

    func giveBack(_ byteCount: Int) {
        used -= byteCount
        guard isFull, used < sizeMax - sizeMax / 8 else { return }
        (isFull, hasRefused) = (false, false)
        callNext()
    }

    /// Has a connection go on when there is room and those before it have gone on. Called while there is none.
    func wait(_ connection: any ServedConnection) { waiting.append(connection) }

    /// Forgets a connection that ends before its turn, with all that it has received: its client may come again and again.
    func leave(_ connection: any ServedConnection) {
        if let place = waiting.firstIndex(where: { $0 === connection }) { waiting.remove(at: place) }
    }

    /// Not at once: who gives back is in the middle of its answer, and what others have for the shard comes between two of them.
    private func callNext() {
        waiting.first?.eventLoop.execute {
            // Who takes all that there is gets in line anew, behind the others.
            guard !self.isFull, !self.waiting.isEmpty else { return }
            let next = self.waiting.removeFirst()
            next.goOn()
            self.callNext()
        }
    }
}
