// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
import Synchronization

/// Sends large bulk messages in acknowledged fragments, and puts those of other nodes together. Use it on any thread.
///
/// A row of many megabytes can take longer over a narrow link than any timeout. Its fragments show that it is moving.
/// No fragment is sent twice: a loss times the request out, as that of a whole message would.
final class Fragments: Sendable {
    private struct Outgoing {
        let message: [UInt8]
        let request: UInt64
        let peer: NodeAddress
        var window: BulkWindow
        var sent: Int = 0
        /// When each unacknowledged fragment was sent, by its offset.
        var open: [Int: UInt64] = [:]
        var movedAt: UInt64
    }

    private struct Incoming {
        var parts: [Int: [UInt8]] = [:]
        var count: Int = 0
        var movedAt: UInt64 = 0
    }

    private struct State {
        var outgoing: [UInt64: Outgoing] = [:]
        var incoming: [UInt64: Incoming] = [:]
        var isSweepDue: Bool = false
    }

    /// A message that has not moved for so many nanoseconds is forgotten.
    private static let idleMax: UInt64 = 30_000_000_000
    private static let windowMax: Int = 8 << 20

    private let node: NodeContext
    private let network: any Network
    private let fragmentSize: Int
    private let state: Mutex<State> = Mutex(State())

    init(_ node: NodeContext, _ network: any Network, fragmentSize: Int) {
        self.node = node
        self.network = network
        self.fragmentSize = fragmentSize
    }

    private var now: UInt64 { node.environment.clock.monotonicNanoseconds() }

    func isLarge(_ count: Int) -> Bool { count > 4 * fragmentSize }

    func send(_ message: [UInt8], request: UInt64, to peer: NodeAddress) {
        let id = node.environment.random.next()
        let window = BulkWindow(sizes: 2 * fragmentSize...max(Self.windowMax, 2 * fragmentSize))
        state.withLock { $0.outgoing[id] = Outgoing(message: message, request: request, peer: peer, window: window, movedAt: now) }
        sendMore(of: id)
        sweepLater()
    }

    private func sendMore(of id: UInt64) {
        while let (message, peer) = state.withLock({ next(of: id, &$0) }) {
            message.bytes.withView { network.sendBulk($0, to: peer) }
        }
    }

    private func next(of id: UInt64, _ state: inout State) -> (InternodeMessage, NodeAddress)? {
        guard var outgoing = state.outgoing[id], outgoing.sent < outgoing.message.count, outgoing.window.admits(fragmentSize) else {
            return nil
        }
        let range = outgoing.sent..<min(outgoing.sent + fragmentSize, outgoing.message.count)
        outgoing.window.send(fragmentSize)
        outgoing.open[range.lowerBound] = now
        outgoing.sent = range.upperBound
        state.outgoing[id] = outgoing
        let fragment = Fragment(
            message: id,
            size: outgoing.message.count,
            offset: range.lowerBound,
            content: Array(outgoing.message[range])
        )
        return (InternodeMessage(.fragment, request: outgoing.request, epoch: 0, body: fragment.bytes), outgoing.peer)
    }

    func receive(acknowledgement: Fragment) {
        let id = acknowledgement.message
        state.withLock { state in
            guard var outgoing = state.outgoing[id], let sentAt = outgoing.open.removeValue(forKey: acknowledgement.offset) else {
                return
            }
            outgoing.movedAt = now
            outgoing.window.answered(fragmentSize, after: outgoing.movedAt - sentAt)
            outgoing.window.release(fragmentSize)
            state.outgoing[id] = outgoing.open.isEmpty && outgoing.sent == outgoing.message.count ? nil : outgoing
        }
        sendMore(of: id)
    }

    /// Acknowledges a fragment, and returns its message if that is complete.
    func receive(_ fragment: Fragment, request: UInt64, from peer: NodeAddress) -> [UInt8]? {
        let body = Fragment(message: fragment.message, size: fragment.size, offset: fragment.offset).bytes
        network.send(InternodeMessage(.fragmentAnswer, request: request, epoch: 0, body: body).bytes, to: peer)
        let parts = state.withLock { state -> [Int: [UInt8]]? in
            var incoming = state.incoming.removeValue(forKey: fragment.message) ?? Incoming()
            if incoming.parts.updateValue(fragment.content, forKey: fragment.offset) == nil {
                incoming.count += fragment.content.count
            }
            guard incoming.count < fragment.size else { return incoming.parts }
            incoming.movedAt = now
            state.incoming[fragment.message] = incoming
            return nil
        }
        guard var parts else {
            sweepLater()
            return nil
        }
        var message: [UInt8] = []
        message.reserveCapacity(fragment.size)
        while let part = parts.removeValue(forKey: message.count) { message += part }
        return message.count == fragment.size ? message : nil
    }

    private func sweepLater() {
        guard !state.withLock({ exchange(&$0.isSweepDue, with: true) }) else { return }
        node.shards[0].executor.schedule(after: Self.idleMax) { [self] in
            let isAnyLeft = state.withLock { state in
                let now = now
                state.outgoing = state.outgoing.filter { now - $0.value.movedAt < Self.idleMax }
                state.incoming = state.incoming.filter { now - $0.value.movedAt < Self.idleMax }
                state.isSweepDue = false
                return !state.outgoing.isEmpty || !state.incoming.isEmpty
            }
            if isAnyLeft { sweepLater() }
        }
    }
}
