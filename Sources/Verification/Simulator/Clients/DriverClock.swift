// SPDX-License-Identifier: Apache-2.0

/// Stamps requests as a CQL driver does by default.
struct DriverClock {
    enum Rule: CaseIterable {
        /// Whole milliseconds and a counter: Node.js, and Java without its native clock.
        case milliseconds
        /// Microseconds that never repeat: Python, and Java with its native clock.
        case ascendingMicroseconds
        /// Go.
        case microseconds
        /// The node stamps the request, as for the shell and the Swift library.
        case node
    }

    private let rule: Rule
    private var last: Int64 = 0

    init(_ rule: Rule) { self.rule = rule }

    /// - Parameter now: in microseconds since 1970.
    mutating func next(at now: Int64) -> Int64? {
        switch rule {
        case .milliseconds: last = max(now / 1000 * 1000, last + 1)
        case .ascendingMicroseconds: last = max(now, last + 1)
        case .microseconds: last = now
        case .node: return nil
        }
        return last
    }
}
