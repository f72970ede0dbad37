// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// Removes the elements of some collections from the fragments of one row, before they are merged.
///
/// A tombstone without a path takes their place, and has their latest timestamp. Such a row must never be stored.
final class ElementFilter {
    private final class Buffer {
        var bytes: ByteWriter = ByteWriter(capacity: 256)
    }

    private let columns: [UInt32]
    private var buffers: [Buffer] = []
    /// The bytes of the removed elements.
    private(set) var removedSize: Int = 0

    init(columns: [UInt32]) { self.columns = columns }

    /// The result is valid as long as the filter and the fragment are.
    func apply(to fragment: ByteView) throws(MalformedBytes) -> ByteView {
        var row = try RowFragment(fragment)
        var output: Buffer?
        var uncopied = fragment
        while !row.hasNoCells {
            let remaining = row.cells.count
            guard let first = try row.nextCell(), first.flags.contains(.path), columns.contains(first.column) else { continue }
            // Its local time keeps it from being purged.
            var latest = Cell(column: first.column, flags: .tombstone, timestamp: first.timestamp, localTime: Int64(UInt32.max))
            var ahead = row
            var rest = row.cells
            while let cell = try ahead.nextCell(), cell.column == first.column {
                latest.timestamp = max(latest.timestamp, cell.timestamp)
                rest = ahead.cells
            }
            row.skip(row.cells.count - rest.count)
            let buffer = output ?? Buffer()
            buffer.bytes.append(uncopied.prefix(uncopied.count - remaining))
            RowEncoder.append(latest, base: row.base, to: &buffer.bytes)
            removedSize += remaining - rest.count
            uncopied = rest
            output = buffer
        }
        guard let output else { return fragment }
        output.bytes.append(uncopied)
        buffers.append(output)
        return output.bytes.view
    }
}
