// SPDX-License-Identifier: Apache-2.0

package import Model

/// Orders the nodes that want to change the schema, so that a fast one cannot starve the others (docs/internals/cluster.md).
///
/// The order is only advice: the metadata log refuses every plan that has missed a change. So lost messages cost only time.
/// It has no clock and no network. Times are in microseconds.
package struct SchemaTurns: Sendable {
    /// A node's place in the queue.
    package struct Claim: Hashable, Sendable {
        /// The lowest goes first. It is the epoch at which the node lost a round, or else above all tickets that the node knew.
        package let ticket: UInt64
        /// How many of its rounds others have overtaken since.
        package var lossCount: UInt8

        package init(ticket: UInt64, lossCount: UInt8 = 0) {
            self.ticket = ticket
            self.lossCount = lossCount
        }

        /// How long others wait for its round. It grows, so that a slow node gets through and a dead one costs little.
        var patience: Int64 { 1_000_000 << Int64(min(max(lossCount, 1) - 1, 3)) }
    }

    private struct Peer {
        var claim: Claim?
        /// That of its latest message.
        let epoch: UInt64
        /// Set once its turn has come.
        var deadline: Int64?
    }

    private let id: NodeID
    private var peers: [NodeID: Peer] = [:]
    /// Nil until this node has to wait or loses a round, so changes without rivals need no messages.
    private var own: Claim?
    private var announced: Claim?

    package init(id: NodeID) { self.id = id }

    package mutating func receive(_ message: SchemaTurnMessage, from peer: NodeID, epoch: UInt64) {
        guard peer != id, epoch >= peers[peer]?.epoch ?? 0 else { return }
        peers[peer] = Peer(claim: message.claim, epoch: epoch)
    }

    /// Asks for a turn. Nil if the round may begin; otherwise ask again at the returned time, or after a message.
    package mutating func request(epoch: UInt64, now: Int64) -> Int64? {
        while let (peer, claim) = first {
            if let own, (own.ticket, id) < (claim.ticket, peer) { return nil }
            let deadline = peers[peer]?.deadline ?? now + claim.patience
            guard now < deadline else {
                peers[peer]?.claim = nil
                continue
            }
            peers[peer]?.deadline = deadline
            own = own ?? Claim(ticket: peers.values.reduce(epoch) { max($0, $1.claim?.ticket ?? 0) } &+ 1)
            return deadline
        }
        return nil
    }

    /// Another node's round has overtaken this node's, which keeps its place.
    package mutating func noteLoss(epoch: UInt64) {
        own = Claim(ticket: own?.ticket ?? epoch, lossCount: min(own?.lossCount ?? 0, .max - 1) + 1)
    }

    /// Gives up this node's place, after its round or when it has no changes left.
    package mutating func endTurn() { own = nil }

    /// The message for all other nodes, if this node's claim has changed since the last call.
    package mutating func takeAnnouncement() -> SchemaTurnMessage? {
        guard own != announced else { return nil }
        announced = own
        return SchemaTurnMessage(own)
    }

    private var first: (NodeID, Claim)? {
        peers.compactMap { id, peer in peer.claim.map { (id, $0) } }.min { ($0.1.ticket, $0.0) < ($1.1.ticket, $1.0) }
    }
}
