// SPDX-License-Identifier: Apache-2.0

internal import Environment

/// All saved changes of one row that an undo must know.
struct RowHistory: Sendable {
    /// Those of the repair to undo, oldest first. It writes a row again if a tombstone has hidden the first attempt.
    var own: [(row: SavedRow, isConfirmed: Bool)] = []
    /// Those of each later repair that is undone already, oldest first.
    ///
    /// Their timestamps are still in the table, and must neither hide the restored values nor pass for those of clients.
    var later: [[SavedRow]] = []

    var key: ComparedTable.RowKey { own.first?.row.key ?? [] }
}

/// Joins the records of each row in one table of an undo file.
///
/// To bound its memory, it indexes a million records at a time, and reads the table's other records once for each million.
struct RowHistories {
    /// Records of the table in one file.
    struct Part {
        let file: any ReadableFile
        /// It begins with the record of the table.
        let range: Range<Int>
    }

    private static let windowCount: Int = 1_000_000

    /// The undo file's own part comes first.
    private let parts: [Part]
    private let unconfirmed: Set<Int>
    private var cursor: UndoFile.Cursor
    private var windowEnd: Int
    /// By the hash of its key, the offset of each row's first record in the window.
    private var firsts: [UInt64: Int] = [:]
    /// The other records with those hashes, in the order of the parts and offsets.
    private var others: [UInt64: [(part: Int, offset: Int)]] = [:]

    /// The offset behind the last row that `next` has returned.
    var position: Int { cursor.offset }

    init(of section: UndoFile.Section, in file: UndoFile, from position: Int, later: [Part]) {
        parts = [Part(file: file.file, range: section.range)] + later
        unconfirmed = file.unconfirmed
        windowEnd = min(position, section.range.upperBound)
        cursor = UndoFile.Cursor(file.file, windowEnd..<section.range.upperBound)
    }

    /// Returns each row once, at its first record.
    mutating func next() throws -> RowHistory? {
        while let (offset, hash, row) = try cursor.nextRow(of: parts[0].range.lowerBound) {
            if offset >= windowEnd { try index(from: offset) }
            let places = ((others[hash] ?? []) + [(part: 0, offset: firsts[hash] ?? offset)]).sorted { $0 < $1 }
            var history = RowHistory()
            var laterRows: [Int: [SavedRow]] = [:]
            var isFirst = true
            for (part, start) in places {
                guard let saved = (part, start) == (0, offset) ? row : try read(part, at: start), saved.key == row.key else {
                    continue
                }
                if part == 0, start < offset { isFirst = false }
                if part == 0 {
                    history.own.append((saved, !unconfirmed.contains(start)))
                } else {
                    laterRows[part, default: []].append(saved)
                }
            }
            history.later = laterRows.sorted { $0.key < $1.key }.map(\.value)
            if isFirst { return history }
        }
        return nil
    }

    private func read(_ index: Int, at offset: Int) throws -> SavedRow? {
        var single = UndoFile.Cursor(parts[index].file, offset..<Int.max, readAhead: 4096)
        guard case .row(let row, parts[index].range.lowerBound)?? = try single.next({ try? UndoRecord($1) }) else { return nil }
        return row
    }

    private mutating func index(from start: Int) throws {
        (firsts, others) = ([:], [:])
        var window = UndoFile.Cursor(parts[0].file, start..<parts[0].range.upperBound)
        while firsts.count < Self.windowCount, let (offset, hash) = try window.next({ ($0, UndoRecord.keyHash(ofRow: $1)) }) {
            if let hash, firsts[hash] == nil { firsts[hash] = offset }
        }
        windowEnd = window.offset
        for (index, part) in parts.enumerated() {
            var all = UndoFile.Cursor(part.file, part.range)
            while let (offset, hash) = try all.next({ ($0, UndoRecord.keyHash(ofRow: $1)) }) {
                guard let hash, let first = firsts[hash], (index, offset) != (0, first) else { continue }
                others[hash, default: []].append((index, offset))
            }
        }
    }
}
