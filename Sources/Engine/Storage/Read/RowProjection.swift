// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// Removes the cells of other columns from merged rows that were inserted without a TTL, since those exist without them.
///
/// It removes all that `MergeCursor.narrow` may have dropped or left outdated.
final class RowProjection {
    /// By column id.
    private var isKept: [Bool]
    private var output: ByteWriter = ByteWriter(capacity: 256)

    init(_ columns: [UInt32]) {
        isKept = Array(repeating: false, count: columns.max().map { Int($0) + 1 } ?? 0)
        for column in columns { isKept[Int(column)] = true }
    }

    /// The result is valid until the next call, and as long as the row is.
    func apply(to value: ByteView) throws(MalformedBytes) -> ByteView {
        guard RowFragment.isLasting(value), value[0] & RowFragment.strict == 0 else { return value }
        var row: RowFragment = try RowFragment(value)
        // What is kept from `start` on is not copied yet.
        var (start, end): (Int, Int) = (0, value.count - row.cells.count)
        output.removeAll()
        while let cell = try row.nextCell(), cell.column < isKept.count {
            let next: Int = value.count - row.cells.count
            if !isKept[Int(cell.column)] {
                if start < end { output.append(value[start..<end]) }
                start = next
            }
            end = next
        }
        guard start > 0 else { return value.prefix(end) }
        output.append(value[start..<end])
        return output.view
    }
}
