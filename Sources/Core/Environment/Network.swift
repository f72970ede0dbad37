// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

/// The way to the other nodes. A message may be lost, late, doubled or overtaken by a later one; it never
/// arrives altered. Thread-safe.
package protocol Network: AnyObject, Sendable {
    /// Where this node is reached.
    var address: NodeAddress { get }
    /// Sends `message` on its way and returns at once. It is dropped when the peer can't be reached or
    /// when too much is waiting for it.
    func send(_ message: [UInt8], to peer: NodeAddress)
    /// The same with bytes that the sender uses again afterwards.
    func send(_ message: ByteView, to peer: NodeAddress)
    /// The same by a way of its own, so that other messages do not wait behind it.
    func sendBulk(_ message: ByteView, to peer: NodeAddress)
    /// Calls `handler` for each message that arrives, on any thread, and must not be held up by it. There
    /// is one handler; messages that come before it is set are dropped.
    func receive(_ handler: @escaping @Sendable (_ from: NodeAddress, _ message: [UInt8]) -> Void)
    /// The same with bytes that are there during the call only.
    func receiveInPlace(_ handler: @escaping @Sendable (_ from: NodeAddress, _ message: ByteView) -> Void)

    /// Calls `handler`, on any thread, each time an attempt to connect to a peer fails. A network need not notice that.
    func onUnreachable(_ handler: @escaping @Sendable (NodeAddress) -> Void)
}

extension Network {
    package func onUnreachable(_ handler: @escaping @Sendable (NodeAddress) -> Void) {}

    package func send(_ message: ByteView, to peer: NodeAddress) { send(message.array, to: peer) }

    package func sendBulk(_ message: ByteView, to peer: NodeAddress) { send(message, to: peer) }

    package func receiveInPlace(_ handler: @escaping @Sendable (_ from: NodeAddress, _ message: ByteView) -> Void) {
        receive { peer, message in message.withView { handler(peer, $0) } }
    }
}
