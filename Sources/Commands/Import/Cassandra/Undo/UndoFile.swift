// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment

/// Reads an undo file, without holding its rows in memory.
struct UndoFile {
    /// The records of one table.
    struct Section {
        let table: SavedTable
        /// It begins with the record of the table.
        var range: Range<Int>
    }

    /// Reads the records in a range, and passes over those with a wrong checksum.
    struct Cursor {
        /// Where the next record begins.
        private(set) var offset: Int
        private(set) var damagedCount: Int = 0
        /// Whether it has ended at a damaged header, behind which no record can be found.
        private(set) var isLost: Bool = false
        private let file: any ReadableFile
        private let end: Int
        private let readAhead: Int
        private var buffer: [UInt8] = []
        private var bufferStart: Int = 0

        init(_ file: any ReadableFile, _ range: Range<Int>, readAhead: Int = 1 << 20) {
            (self.file, offset, end, self.readAhead) = (file, range.lowerBound, min(range.upperBound, file.size), readAhead)
        }

        /// Passes the next record's offset and body to `body`. Returns nil at the end, or at a record that a crash has cut.
        mutating func next<Result>(_ body: (Int, ByteView) throws -> Result) throws -> Result? {
            while let head = try load(UndoRecord.headerSize) {
                guard let header = buffer.withView({ UndoRecord.header($0[head]) }) else {
                    isLost = true
                    return nil
                }
                guard let frame = try load(UndoRecord.headerSize + header.length) else { return nil }
                let (start, place) = (offset, frame.dropFirst(UndoRecord.headerSize))
                offset += frame.count
                if buffer.withView({ Checksum.xxh3($0[place]) }) == header.checksum {
                    return try buffer.withView { try body(start, $0[place]) }
                }
                damagedCount += 1
            }
            return nil
        }

        /// Returns the next row of the table whose record is at `tableOffset`.
        mutating func nextRow(of tableOffset: Int) throws -> (offset: Int, keyHash: UInt64, row: SavedRow)? {
            while let (start, hash, record) = try next({ ($0, UndoRecord.keyHash(ofRow: $1), try? UndoRecord($1)) }) {
                if let hash, case .row(let row, tableOffset)? = record { return (start, hash, row) }
            }
            return nil
        }

        /// Returns where the next bytes are in the buffer; nil if the range has fewer.
        private mutating func load(_ count: Int) throws -> Range<Int>? {
            guard count <= end - offset else { return nil }
            if buffer.isEmpty || offset + count > bufferStart + buffer.count {
                var chunk = [UInt8](repeating: 0, count: min(max(count, readAhead), end - offset))
                let read = try chunk.withUnsafeMutableBytes { try file.read(at: offset, into: $0) }
                guard read == chunk.count else { throw ImportError.failure("\(file.path) has shrunk while it was read") }
                (buffer, bufferStart) = (chunk, offset)
            }
            return (offset - bufferStart)..<(offset - bufferStart + count)
        }
    }

    static let suffix: String = ".undo"

    let file: any ReadableFile
    /// In microseconds since 1970.
    let startTime: Int64
    private(set) var sections: [Section] = []
    /// The offsets of the rows whose change may not have been applied, since the repair was killed or the write failed.
    private(set) var unconfirmed: Set<Int> = []
    /// Whether the repair has ended the file.
    private(set) var isComplete: Bool = false
    /// What cannot be read.
    private(set) var damage: [String] = []

    static func name(ofRunAt time: Int64) -> String { "repair-\(CatchUp.text(time).filter { $0.isNumber || $0 == "T" })\(suffix)" }

    /// Reads the whole file once.
    init(_ path: String, _ fileSystem: any FileSystem) throws {
        guard try SmallFile(path: path, fileSystem: fileSystem).read(limit: UndoRecord.title.count) == UndoRecord.title else {
            throw ImportError.usage("--undo: \(path) is not an undo file of this version; --repair prints the name of its file")
        }
        file = try fileSystem.open(path)
        var cursor = Cursor(file, UndoRecord.title.count..<Int.max)
        guard case .run(let time)?? = try cursor.next({ try? UndoRecord($1) }) else {
            throw ImportError.failure("\(path) is damaged in its first record; use another copy")
        }
        startTime = time
        var unreadCount = 0
        while let (offset, record) = try cursor.next({ ($0, try? UndoRecord($1)) }) {
            switch record {
            case .table(let table): sections.append(Section(table: table, range: offset..<cursor.offset))
            case .row(_, let tableOffset) where tableOffset == sections.last?.range.lowerBound:
                unconfirmed.insert(offset)
                sections[sections.count - 1].range = tableOffset..<cursor.offset
            case .confirmation(let rowOffset): unconfirmed.remove(rowOffset)
            case .end: isComplete = true
            case .row, .run, nil: unreadCount += 1
            }
        }
        if case let count = unreadCount + cursor.damagedCount, count > 0 { damage.append(Migration.count(count, "record")) }
        if cursor.isLost { damage.append("the \(Migration.count(file.size - cursor.offset, "byte")) from offset \(cursor.offset)") }
    }
}
