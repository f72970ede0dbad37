// SPDX-License-Identifier: Apache-2.0

internal import Model

/// What must be true of a table that is truncated now and then, and whose rows are written once each.
///
/// Each TRUNCATE gives the table other data, with a storage id of its own. A row whose write began and was acknowledged while all
/// nodes went by one such id belongs to that data: it is there as long as they do, and never again.
struct TruncationHistory {
    private struct Row {
        /// The storage id of the data that it belongs to; nil if that isn't known.
        var storageID: UUID?
        /// When it was acknowledged; nil if it wasn't.
        var time: UInt64?
    }

    private var rows: [Int64: Row] = [:]

    /// The write of a row begins.
    mutating func begin(_ row: Int64) { rows[row] = Row() }

    /// The write of a row is refused: it hasn't happened, and never will.
    mutating func refuse(_ row: Int64) { rows[row] = nil }

    /// The write of a row is acknowledged.
    ///
    /// - Parameter storageID: by which all nodes went from its beginning until now; nil if they didn't.
    mutating func acknowledge(_ row: Int64, in storageID: UUID?, at time: UInt64) {
        rows[row] = Row(storageID: storageID, time: time)
    }

    /// A row of earlier data may show in this data too.
    mutating func allow(_ row: Int64, in storageID: UUID) { if rows[row]?.storageID != storageID { rows[row]?.storageID = nil } }

    /// What is wrong with the rows that the table, or a view of it, has shown while all nodes went by one storage id.
    ///
    /// - Parameter time: until when what was acknowledged has to be there; nil if something may be missing.
    func faults(reading shown: [Int64], of storageID: UUID, withAllUntil time: UInt64?) -> [String] {
        var faults: [String] = []
        var found: Set<Int64> = []
        for row in shown {
            if !found.insert(row).inserted { faults.append("row \(row) is there twice") }
            guard let known = rows[row] else {
                faults.append("row \(row) is there and was never written")
                continue
            }
            if let own = known.storageID, own != storageID { faults.append("row \(row) was truncated and has come back") }
        }
        guard let time else { return faults }
        let lacking = rows.keys.filter { row in
            guard let known = rows[row], known.storageID == storageID, let acknowledged = known.time else { return false }
            return acknowledged <= time && !found.contains(row)
        }
        return faults + lacking.sorted().map { "row \($0) was acknowledged and is gone" }
    }
}
