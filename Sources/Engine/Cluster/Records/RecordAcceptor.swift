// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// What a decider keeps of a record: its side of one decree of Paxos. It must be durable before any answer that follows from it.
package struct RecordAcceptor: Hashable, Sendable {
    package struct Acceptance: Hashable, Sendable {
        package let ballot: Ballot
        package let decision: RecordDecision
    }

    /// Only the coordinator uses it, and only once, so it needs no prepare.
    package static let firstBallot: Ballot = Ballot(micros: 0, tag: 0)

    package private(set) var promised: Ballot = RecordAcceptor.firstBallot
    package private(set) var accepted: Acceptance?

    package init() {}

    /// Whether it may have helped to abort the record. It must then refuse the coordinator's proposal as long as that can count.
    package var hasMetResolver: Bool { promised > Self.firstBallot }

    /// Returns whether it has promised.
    package mutating func prepare(_ ballot: Ballot) -> Bool {
        guard ballot >= promised else { return false }
        promised = ballot
        return true
    }

    /// Returns whether it has accepted.
    package mutating func accept(_ decision: RecordDecision, under ballot: Ballot) -> Bool {
        guard prepare(ballot) else { return false }
        accepted = Acceptance(ballot: ballot, decision: decision)
        return true
    }

    /// Adds what another stored state of the same decider says.
    package mutating func merge(_ other: RecordAcceptor) {
        promised = max(promised, other.promised)
        if let later = other.accepted, accepted.map({ $0.ballot < later.ballot }) ?? true { accepted = later }
    }
}

extension RecordAcceptor: MessageBody {
    package func append(to writer: inout ByteWriter) {
        writer.append(promised)
        writer.append(optional: accepted?.ballot)
        accepted?.decision.append(to: &writer)
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        promised = try reader.readBallot()
        guard let ballot = try reader.readOptionalBallot() else { return }
        accepted = Acceptance(ballot: ballot, decision: try RecordDecision(from: &reader))
    }
}
