// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Export
internal import Model
internal import Parquet
import ShellLanguage

/// The rows of one table on their way to DuckDB, as `JSONLines` in a temporary file without a name.
final class RowFile {
    typealias Column = (key: String, field: ParquetType.Field)

    /// The column that says where `stored` has a row.
    static let positionColumn: String = SQLTranslation.scratch
    private static let bufferSize: Int = 1 << 20

    let file: OpenFile
    /// Takes the fields of the current line.
    var out: ByteWriter = ByteWriter()
    /// Takes the current row in a form that DuckDB does not see, and that `storedRow` returns. It needs `storesRows`.
    var stored: ByteWriter = ByteWriter()
    private(set) var count: Int = 0
    private let storedFile: OpenFile?
    private var storedFileSize: Int = 0
    private var lineStart: Int = 0
    private var storedStart: Int = 0
    /// DuckDB's buffers have this size.
    private var lineSizeMax: Int = RowFile.bufferSize

    init(storesRows: Bool = false) throws {
        file = try OpenFile()
        storedFile = storesRows ? try OpenFile() : nil
    }

    var storesRows: Bool { storedFile != nil }

    func beginRow() {
        (lineStart, storedStart) = (out.count, stored.count)
        out.append(UInt8(ascii: "{"))
        if storesRows { stored.appendBigEndian(UInt32(0)) }
    }

    /// Begins a field of the current line whose key is no place.
    func beginField(_ key: String) {
        out.append(utf8: out.count == lineStart + 1 ? "\"" : ",\"")
        out.append(utf8: key)
        out.append(utf8: "\":")
    }

    func endRow() throws {
        count += 1
        if storesRows {
            stored.putBigEndian(UInt32(stored.count - storedStart - 4), at: storedStart)
            beginField("fp")
            ValueWriter.append(Int64(storedFileSize + storedStart), to: &out)
        }
        out.append(UInt8(ascii: "}"))
        out.append(0x0A)
        lineSizeMax = max(lineSizeMax, out.count - lineStart + 64)
        if out.count + stored.count >= Self.bufferSize { try flush() }
    }

    func flush() throws {
        try file.append(out.array)
        try storedFile?.append(stored.array)
        storedFileSize += stored.count
        out.removeAll()
        stored.removeAll()
    }

    func removeAll() throws {
        try flush()
        try file.removeAll()
        try storedFile?.removeAll()
        (storedFileSize, count) = (0, 0)
    }

    func storedRow(at position: Int) throws -> [UInt8] {
        guard let storedFile, position >= 0, position + 4 <= storedFileSize else {
            throw ParquetError.failure("DuckDB names a row at \(position), where there is none")
        }
        let size = try storedFile.read(position..<position + 4).withView { Int($0.loadBigEndian(0, as: UInt32.self)) }
        return try storedFile.read(position + 4..<position + 4 + size)
    }

    /// DuckDB's query for the rows.
    func query(for columns: [Column]) -> String {
        var all = columns
        // Even `count(*)` needs a column.
        if storesRows || all.isEmpty {
            all.append(("fp", .init(storesRows ? Self.positionColumn : "(no columns)", .scalar(.int64))))
        }
        return JSONLines.select(all, from: file.path, lineSizeMax: lineSizeMax)
    }
}

/// Reads some columns of a table or a collection into a `RowFile`, with the session's login and consistency.
protocol RowFeed: AnyObject {
    var source: SQLSource { get }
    var rows: RowFile { get }
    /// With the types of the values that have been read.
    var columns: [RowFile.Column] { get }
    /// How DuckDB's values differ from the stored ones, each in a clause that begins with a column.
    var losses: [String] { get }
    /// The columns whose texts are all dates or all times, with the type of DuckDB that reads them.
    var textTimes: [(name: String, type: String)] { get }
    var readsAll: Bool { get }
    /// How many rows to read at most.
    var rowLimit: Int? { get set }
    /// Decides which of the rows that are read go into the file.
    var cutoff: SortCutoff? { get set }

    func read() async throws
}

extension RowFeed {
    /// The columns without those that DuckDB would confuse with a name in the query, since it ignores case.
    func columns(spelledAs names: [String]) throws(ShellError) -> (kept: [RowFile.Column], omitted: [String]) {
        var omitted: [String] = []
        for (folded, similar) in Dictionary(grouping: columns.map(\.field.name), by: \.foldingCase) where similar.count > 1 {
            let used = Set(names.filter { $0.foldingCase == folded })
            guard let name = used.first else { continue }
            guard used.count == 1, similar.contains(name) else {
                throw .usage(
                    "\(source.name) has \(similar.joined(separator: " and ")), which DuckDB cannot tell apart; "
                        + "use only one of them, in its exact spelling"
                )
            }
            omitted += similar.filter { $0 != name }
        }
        return (columns.filter { !omitted.contains($0.field.name) }, omitted.sorted())
    }
}
