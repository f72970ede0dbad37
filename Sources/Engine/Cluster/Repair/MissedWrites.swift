// SPDX-License-Identifier: Apache-2.0

package import Model

/// The replicas that have not confirmed a coordinator's recent writes: a machine without I/O.
///
/// If only the link to that coordinator is broken, the other replicas still hear such a replica, and would purge the tombstones that
/// it lacks. So the coordinator gossips these reports, and each node notes them in its `Absences`. Times are microseconds since 1970.
package struct MissedWrites: Sendable {
    package struct Report: Hashable, Sendable {
        /// The start of a host id. An empty one stands for all nodes.
        let name: String
        /// When the oldest of those writes was made.
        package let since: Int64
        /// When the last one was found to be missing.
        package let last: Int64

        package func concerns(_ node: NodeID) -> Bool { node.uuid.description.hasPrefix(name) }

        /// Whether a later report adds nothing to this one. Its `since` advances as old writes are forgotten.
        package func covers(_ later: Report) -> Bool { last == later.last && since <= later.since }
    }

    /// In calls of `tick`. A node that hears no gossip for so long has opened absences by itself.
    private static let lifetime: Int = 60
    /// Gossip has little room, so more reports are merged into one about all nodes.
    private static let reportsMax: Int = 4

    /// What each of the last ticks was given, the oldest first.
    private var recent: [[Report]] = []

    package init() {}

    /// Call it once a second, with the replicas that have missed writes since the last call.
    package mutating func tick(_ missed: [NodeID: (since: Int64, last: Int64)]) {
        let reports = missed.map { Report(name: String($0.uuid.description.prefix(8)), since: $1.since, last: $1.last) }
        recent.append(reports.sorted { $0.last < $1.last })
        if recent.count > Self.lifetime { recent.removeFirst() }
    }

    /// `NAME:SINCE:LAST` for each replica, separated by commas.
    package var gossipText: String {
        let byName = Dictionary(grouping: recent.joined(), by: \.name)
        let groups = byName.count > Self.reportsMax ? ["": Array(recent.joined())] : byName
        let texts = groups.map { name, reports in "\(name):\(reports.map(\.since).min() ?? 0):\(reports.last?.last ?? 0)" }
        return texts.sorted().joined(separator: ",")
    }

    package static func reports(in gossipText: String) -> [Report] {
        gossipText.split(separator: ",").compactMap { text in
            let fields = text.split(separator: ":", omittingEmptySubsequences: false)
            guard fields.count >= 3, let since = Int64(fields[1]), let last = Int64(fields[2]) else { return nil }
            return Report(name: String(fields[0]), since: max(since, 0), last: max(last, 0))
        }
    }
}
