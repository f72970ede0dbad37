// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// A sheet as CSV with backslash escapes, with one line for each row.
final class SheetSource: ByteSource {
    /// The part of a sheet that is its table.
    struct Layout: Equatable {
        /// For each column of the sheet, its place in a line; nil if it is left out.
        var places: [Int?]
        let fieldCount: Int
        /// For each column, whether some of its dates have a time. All then get one, so that they are of one type.
        let hasTimes: [Bool]

        /// Leaves out the columns that are empty from `firstRow` on, such as margins.
        ///
        /// - Parameter namedCount: the number of names in `--columns`. They count from column A, so those columns all stay.
        init(_ columns: [SheetText.Column], firstRow: Int, namedCount: Int) {
            var count = 0
            places = columns.map { column in
                guard count < namedCount || column.lastRow >= firstRow else { return nil }
                count += 1
                return count - 1
            }
            fieldCount = max(count, namedCount)
            hasTimes = columns.map { $0.lastRowWithTime >= firstRow }
        }
    }

    private let window: InputWindow
    private let layout: Layout
    private let fileSize: Int?
    private var pending: ByteWriter = ByteWriter()
    private var row: Int = 1
    /// The place of the last field in the current line; nil if its row has had no cell.
    private var place: Int?

    init(_ fields: SpoolSource, layout: Layout, fileSize: Int?) throws(ImportError) {
        window = try InputWindow(fields, offset: 0)
        self.layout = layout
        self.fileSize = fileSize
    }

    var name: String { window.source.name }
    var size: Int? { fileSize }
    var consumed: Int { Int(Double(fileSize ?? 0) * Double(window.offset) / Double(max(window.source.size ?? 0, 1))) }

    func read(into buffer: UnsafeMutableRawBufferPointer) throws(ImportError) -> Int {
        while pending.count < min(buffer.count, InputBytes.headSize), try copyField() {}
        let count = min(pending.count, buffer.count)
        buffer.copyMemory(from: UnsafeRawBufferPointer(start: pending.view.base, count: count))
        pending.removeFirst(count)
        return count
    }

    func skip(to offset: Int) throws(ImportError) { try skipByReading(offset) }

    /// Returns false after the last one.
    private func copyField() throws(ImportError) -> Bool {
        let headerSize = MemoryLayout<SheetText.FieldHeader>.size
        guard try window.has(headerSize) else {
            if place != nil { endLine() }
            return false
        }
        let header = window.bytes.base.loadUnaligned(as: SheetText.FieldHeader.self)
        let (column, size) = (Int(header.column) - 1, headerSize + Int(header.size))
        guard try window.has(size) else { throw .failure("\(name): its temporary file in TMPDIR is cut off") }
        defer { window.consume(size) }
        while row < Int(header.row) { endLine() }
        advance(to: layout.places[column] ?? place ?? 0)
        guard layout.places[column] != nil else { return true }
        pending.append(window.bytes[headerSize..<size])
        if header.isDateOnly, layout.hasTimes[column] { pending.append(utf8: " 00:00:00") }
        return true
    }

    private func advance(to target: Int) {
        for _ in stride(from: place ?? 0, to: target, by: 1) { pending.append(UInt8(ascii: ",")) }
        place = target
    }

    private func endLine() {
        if place != nil { advance(to: layout.fieldCount - 1) }
        pending.append(0x0A)
        place = nil
        row += 1
    }
}
