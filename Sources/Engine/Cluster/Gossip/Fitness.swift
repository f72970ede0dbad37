// SPDX-License-Identifier: Apache-2.0

package import Model

/// How well a member can serve, from the best to the worst. The raw values are part of the wire format.
package enum Fitness: UInt8, Comparable, Sendable, CaseIterable {
    case fit = 0
    /// It takes only deletions, so its rows fall behind. It still follows the schema, and can coordinate.
    case diskFull = 1
    /// It cannot store writes or metadata, so its definitions and roles fall behind too.
    case diskFailing = 2
    /// It does not know its peers yet.
    case starting = 3

    package static func < (a: Fitness, b: Fitness) -> Bool { a.rawValue < b.rawValue }
}

/// The fitness that each member has reported: a machine without I/O.
///
/// An unfit or slow member repeats its report each second. A report expires, so a lost or overtaken one cannot keep a member out of service.
package struct FitnessReports: Sendable {
    /// From this `DiskHealth.delay` on, a fit member reports too.
    package static let slowDelay: UInt64 = 1_000_000_000
    /// A member whose disk is only slow keeps its clients, unless another disk is so many times as fast.
    private static let speedRatio: UInt64 = 10
    /// In calls of `tick`.
    private static let lifetime: Int = 5

    private var reports: [NodeID: (fitness: Fitness, delay: UInt64, age: Int)] = [:]

    package init() {}

    package subscript(id: NodeID) -> Fitness { reports[id]?.fitness ?? .fit }

    /// In ascending order.
    package var unfitNodes: [NodeID] { reports.filter { $0.value.fitness != .fit }.keys.sorted() }

    /// - Parameter delay: the member's `DiskHealth.delay`.
    package mutating func note(_ fitness: Fitness, delay: UInt64 = 0, of id: NodeID) {
        reports[id] = fitness == .fit && delay < Self.slowDelay ? nil : (fitness, delay, 0)
    }

    /// Call it once a second.
    package mutating func tick() {
        reports = reports.compactMapValues { $0.age < Self.lifetime ? ($0.fitness, $0.delay, $0.age + 1) : nil }
    }

    /// Whether a member leaves its clients to others. That takes a fitter one, so some member always serves.
    ///
    /// Equally slow disks cross the limit one after the other, and the first of them is no worse than the rest.
    package func stepsAside(_ id: NodeID, among reachable: [NodeID]) -> Bool {
        guard let own = reports[id] else { return false }
        let isOnlySlow = own.fitness == .diskFailing && own.delay > 0
        return reachable.contains {
            self[$0] < own.fitness && (!isOnlySlow || reports[$0]?.delay ?? 0 <= own.delay / Self.speedRatio)
        }
    }
}
