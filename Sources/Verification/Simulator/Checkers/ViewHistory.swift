// SPDX-License-Identifier: Apache-2.0

/// What is known of the writes to a table with materialized views, and so of what these may show.
///
/// A write that wasn't acknowledged may have reached one replica alone, which told the views and was then lost or gave its
/// range away. Nobody is left who knows of it: the table is as if it had never been, and the views go on showing what it made
/// of the row, until the whole row is written again.
struct ViewHistory {
    /// A row of the table.
    struct Place: Hashable {
        let key: Int
        let column: Int
    }

    /// What a row shows, in the table or in a view.
    struct Row: Hashable, CustomStringConvertible {
        let value: Int64?
        let place: Place
        let number: Int64?

        var description: String {
            "(\(place.key), \(place.column)) with v = \(value.map { "\($0)" } ?? "null"),"
                + " n = \(number.map { "\($0)" } ?? "null")"
        }
    }

    struct Write {
        /// The rows that it may change.
        let places: [Place]
        /// What it writes to `v`; nil if nothing, or if it deletes it.
        var value: Int64?
        /// Whether it writes all columns.
        var isWhole = false
        let timestamp: Int64
    }

    /// The values that were ever written to a row, and those of them whose writes may be forgotten.
    private var written: [Place: Set<Int64>] = [:]
    private var uncertain: [Place: Set<Int64>] = [:]
    /// The values that a write of which nobody knows what has come may have taken out of the views.
    private var takenOut: [Place: Set<Int64>] = [:]
    /// The timestamps of the last write that may be forgotten, and of the last of the whole row that was acknowledged.
    private var lastUncertain: [Place: Int64] = [:]
    private var lastWhole: [Place: Int64] = [:]

    /// A write begins.
    mutating func begin(_ write: Write) {
        guard let value = write.value else { return }
        for place in write.places { written[place, default: []].insert(value) }
    }

    /// A write is acknowledged.
    mutating func acknowledge(_ write: Write) {
        guard write.isWhole else { return }
        for place in write.places { lastWhole[place] = max(lastWhole[place] ?? .min, write.timestamp) }
    }

    /// Nobody knows what has come of a write, and one replica alone may have it.
    mutating func doubt(_ write: Write) {
        for place in write.places {
            takenOut[place, default: []].formUnion(written[place] ?? [])
            if let value = write.value { uncertain[place, default: []].insert(value) }
            lastUncertain[place] = max(lastUncertain[place] ?? .min, write.timestamp)
        }
    }

    func hasWritten(_ value: Int64, to place: Place) -> Bool { written[place]?.contains(value) == true }

    /// What is wrong with the rows of a view, when both it and its table are repaired.
    ///
    /// - Parameters:
    ///   - wanted: what it should show of the table.
    ///   - hasLostDisk: whether a node was lost with its disk. It may have been about to tell the views that a row is gone.
    func differences(_ name: String, _ rows: [Row], from wanted: [Row], hasLostDisk: Bool = false) -> [String] {
        let (had, right) = (Set(rows), Set(wanted))
        let lacking = wanted.filter { !had.contains($0) && !isInDoubt($0.place) }
        let extra = rows.filter { row in
            let isForgotten = hasLostDisk && row.value.map { takenOut[row.place]?.contains($0) == true } ?? false
            return !right.contains(row) && !isForgotten && !mayBeLeft(row, beside: wanted)
        }
        return lacking.map { "\(name) lacks \($0)" } + extra.map { "\(name) has \($0), which the table hasn't" }
    }

    /// Whether views may show what a forgotten write made of a row.
    private func isInDoubt(_ place: Place) -> Bool {
        guard let doubt = lastUncertain[place] else { return false }
        // Of two with one timestamp either may count.
        return doubt >= lastWhole[place] ?? .min
    }

    /// Whether a forgotten write may have left a row as it is: with its value, or without the table's value or number.
    private func mayBeLeft(_ row: Row, beside wanted: [Row]) -> Bool {
        if let value = row.value, uncertain[row.place]?.contains(value) == true { return true }
        guard isInDoubt(row.place) else { return false }
        return row.value == nil || wanted.contains { $0.place == row.place && $0.value == row.value }
    }
}
