// SPDX-License-Identifier: Apache-2.0

package import Model

/// The records of one keyspace that this node has applied as a voter, and for which another replica has not voted.
///
/// Of three replicas, two vote. So these are all the records of which that replica may not know (`ReplicaProgress`).
package struct MissedRecords: Sendable {
    /// A record, with its first and last timestamp.
    package struct Entry: Sendable {
        let name: UUID
        let first: Int64
        let last: Int64

        package init(_ header: RecordHeader, _ decision: RecordDecision) {
            name = header.id.unique
            first = header.time &+ decision.shift
            last = max(first, decision.latest)
        }
    }

    /// They must fit one answer.
    package static let countMax: Int = 1 << 15

    /// It has all records with a later timestamp.
    private var start: Int64
    private var entries: [Entry] = []

    /// - Parameter start: at least the timestamps of all records that this node has applied.
    package init(start: Int64) { self.start = start }

    package mutating func add(_ entry: Entry) {
        if entries.count == Self.countMax { forget(upTo: entries.prefix(Self.countMax / 2).reduce(start) { max($0, $1.last) }) }
        if entry.last > start { entries.append(entry) }
    }

    package mutating func forget(upTo time: Int64) {
        guard time > start else { return }
        start = time
        entries.removeAll { $0.last <= time }
    }

    /// The records with a timestamp between two times, of which the second is closed here; nil if some may be forgotten.
    package func names(after earlier: Int64, upTo time: Int64) -> [UUID]? {
        earlier < start ? nil : entries.compactMap { $0.last > earlier && $0.first <= time ? $0.name : nil }
    }
}
