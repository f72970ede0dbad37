// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// Rows as a response carries them: cells one after the other, each [bytes], in one owned array.
///
/// One reference, whatever they are: an answer is copied several times on its way to the connection.
package struct RowsResult: Sendable {
    private final class Storage: @unchecked Sendable {  // Owner: who has the only reference. Else nobody changes it.
        let metadata: ResultMetadata
        var rowCount: Int
        var cells: [UInt8]
        /// Where in the array the cells begin.
        let start: Int

        init(_ metadata: ResultMetadata, _ rowCount: Int, _ cells: [UInt8], start: Int) {
            self.metadata = metadata
            self.rowCount = rowCount
            self.cells = cells
            self.start = start
        }

        /// Whether it is a whole answer with such columns.
        func isPage(_ columns: ResultColumns, _ omitsColumns: Bool) -> Bool {
            metadata.columns === columns && metadata.omitsColumns == omitsColumns && start == 0
                && metadata.pagingState == nil && metadata.newMetadataID == nil
        }
    }

    private var storage: Storage

    /// Rows whose cells were written by `appendCell`: `rowCount` times the columns of `metadata`.
    package init(metadata: ResultMetadata, rowCount: Int, cells: [UInt8]) {
        storage = Storage(metadata, rowCount, cells, start: 0)
    }

    /// No rows.
    package static let none = RowsResult(metadata: ResultMetadata(columns: .none), rowCount: 0, cells: [])

    package var metadata: ResultMetadata {
        get { storage.metadata }
        set { storage = Storage(newValue, storage.rowCount, storage.cells, start: storage.start) }
    }

    package var rowCount: Int { storage.rowCount }

    /// The length of the cells, in bytes.
    package var byteCount: Int { storage.cells.count - storage.start }

    /// The encoded cells.
    package var cells: [UInt8] { storage.start == 0 ? storage.cells : Array(storage.cells[storage.start...]) }

    /// Puts the rows of one page in the place of these: in the same memory, if nobody else has it and the columns are the same.
    package mutating func refill(_ cells: ByteView, rowCount: Int, columns: ResultColumns, omitsColumns: Bool) {
        guard isKnownUniquelyReferenced(&storage), storage.isPage(columns, omitsColumns) else {
            let metadata = ResultMetadata(columns: columns, omitsColumns: omitsColumns)
            storage = Storage(metadata, rowCount, cells.array, start: 0)
            return
        }
        storage.rowCount = rowCount
        storage.cells.refill(cells)
    }

    /// Calls `body` with a cursor over the cells, row by row; views are valid during the call.
    package func withCells<R, E: Error>(
        _ body: (inout CellCursor) throws(E) -> R
    ) throws(E) -> R {
        try storage.cells.withView { (view) throws(E) -> R in
            var cursor = CellCursor(
                view.dropFirst(storage.start),
                cellCount: rowCount * storage.metadata.columnCount
            )
            return try body(&cursor)
        }
    }

    /// All cells as arrays, for tests and small results.
    package var arrays: [[[UInt8]?]] {
        withCells { cursor in
            (0..<rowCount).map { _ in
                (0..<storage.metadata.columnCount).map { _ in cursor.next()?.array }
            }
        }
    }

    /// Appends the body of a RESULT that is these rows.
    func appendResult(to writer: inout ByteWriter, version: ProtocolVersion) {
        appendHead(to: &writer, version: version)
        withCellBytes { writer.append($0) }
    }

    /// Appends what comes before the cells.
    func appendHead(to writer: inout ByteWriter, version: ProtocolVersion) {
        writer.appendBigEndian(StatementResult.rowsKind)
        storage.metadata.append(to: &writer, version: version)
        writer.appendBigEndian(Int32(truncatingIfNeeded: rowCount))
    }

    func withCellBytes(_ body: (ByteView) -> Void) { storage.cells.withView { body($0.dropFirst(storage.start)) } }

    /// Reads rows; the cells stay in `storage`, the body being read. All are checked.
    init(
        _ reader: inout BodyReader,
        storage: [UInt8],
        version: ProtocolVersion
    ) throws(ProtocolError) {
        let metadata = try ResultMetadata(&reader, version: version)
        let rowCount = Int(try reader.int("the number of rows"))
        // A cell takes four bytes at least. Rows without columns would take none, however many they are: no server sends any.
        let cellCount = rowCount.multipliedReportingOverflow(by: metadata.columnCount)
        guard rowCount >= 0, rowCount == 0 || metadata.columnCount > 0, !cellCount.overflow,
            cellCount.partialValue <= reader.remaining / 4
        else {
            throw ProtocolError(
                "a result has \(rowCount) rows of \(metadata.columnCount) columns in "
                    + "\(reader.remaining) bytes"
            )
        }
        let start = reader.offset
        for _ in 0..<cellCount.partialValue { _ = try reader.bytes("a cell") }
        self.storage = Storage(metadata, rowCount, storage, start: start)
    }

    /// Walks over cells that are known to be well-formed.
    package struct CellCursor {
        private let view: ByteView
        private var offset = 0
        /// How many cells are left.
        package private(set) var left: Int

        init(_ view: ByteView, cellCount: Int) {
            self.view = view
            self.left = cellCount
        }

        /// The next cell; nil for a null. Not to be called when none is left.
        package mutating func next() -> ByteView? {
            invariant(left > 0, "no cell is left in the result")
            left -= 1
            let length = Int(view.loadBigEndian(offset, as: Int32.self))
            offset += 4
            guard length >= 0 else { return nil }
            let cell = view[offset..<(offset + length)]
            offset += length
            return cell
        }
    }
}
