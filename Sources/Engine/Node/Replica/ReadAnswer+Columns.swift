// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Model
internal import Storage

/// Removes the columns that a coordinator does not need from an answer.
extension ReadAnswer {
    /// A smaller answer is sent whole, since it saves little and can then be merged with others.
    static var trimmedSizeMin: Int { 512 }

    /// The answer without some columns. It must never be written to a replica.
    ///
    /// A row may exist by an omitted cell alone, so the one that lives longest stays, without its value.
    ///
    /// - Parameter keepsTimestamps: whether the latest cell of each column stays in that way too.
    func omitting(_ columns: ColumnSet, keepsTimestamps: Bool = false) -> ReadAnswer {
        guard !columns.isEmpty, let mutation = data?.mutation, mutation.count >= Self.trimmedSizeMin,
            let rest = Self.trim(mutation, omitting: columns, keepsTimestamps: keepsTimestamps)
        else { return self }
        var trimmed = self
        trimmed.data?.mutation = rest
        trimmed.lacksColumns = true
        return trimmed
    }

    /// Does the same to an answer's mutation; nil if that saves nothing.
    static func trim(_ mutation: [UInt8], omitting columns: ColumnSet, keepsTimestamps: Bool = false) -> [UInt8]? {
        var writer = MutationWriter(capacity: 1024)
        var row = ByteWriter(capacity: 256)
        do throws(MalformedBytes) {
            try MutationReader.forEachEntry(of: mutation) { (table, key, value) throws(MalformedBytes) in
                if writer.isEmpty { writer.begin(table: table) }
                guard value[0] & (EntryHeader.marker | EntryHeader.partitionDeletion) == 0 else {
                    return writer.add(key: key, value: value)
                }
                row.removeAll()
                try Self.append(value, omitting: columns, keepsTimestamps: keepsTimestamps, to: &row)
                if !RowMerge.isEmpty(row.view) { writer.add(key: key, value: row.view) }
            }
        } catch {
            // The coordinator reports a malformed answer.
            return nil
        }
        writer.dropEmptyGroup()
        return writer.bytes.count < mutation.count ? writer.bytes.array : nil
    }

    private static func append(
        _ value: ByteView,
        omitting columns: ColumnSet,
        keepsTimestamps: Bool,
        to writer: inout ByteWriter
    ) throws(MalformedBytes) {
        var row = try RowFragment(value)
        let witness = try longestLivedCell(of: row, among: columns)
        writer.append(value.prefix(value.count - row.cells.count))
        var latest: Cell?
        while var cell = try row.nextCell() {
            let isOmitted = columns.contains(cell.column)
            let isKept = !isOmitted || row.cells.count == witness
            if let earlier = latest, isKept || earlier.column != cell.column {
                RowEncoder.append(earlier, base: row.base, to: &writer)
                latest = nil
            }
            if isOmitted { cell.value = .empty }
            if isKept {
                RowEncoder.append(cell, base: row.base, to: &writer)
            } else if keepsTimestamps, cell.timestamp > latest?.timestamp ?? .min {
                latest = cell
            }
        }
        if let latest { RowEncoder.append(latest, base: row.base, to: &writer) }
    }

    /// Names the cell by the number of bytes behind it; nil if none outlives the row's liveness.
    private static func longestLivedCell(of row: RowFragment, among columns: ColumnSet) throws(MalformedBytes) -> Int? {
        var row = row
        var end = row.liveness.map { $0.ttl == 0 ? Int64.max : $0.expiry } ?? .min
        var found: Int?
        while end < .max, let cell = try row.nextCell() {
            let expiry = cell.flags.contains(.expiring) ? cell.localTime : .max
            guard cell.flags.hasValue, expiry > end, columns.contains(cell.column) else { continue }
            end = expiry
            found = row.cells.count
        }
        return found
    }
}
