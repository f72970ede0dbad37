// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model
package import Node
internal import Storage

/// Rewrites saved rows for the table that they are restored into, whose ids may differ.
package struct RowTranslation: Sendable {
    /// A mutation of one token.
    package typealias Write = (token: Token, mutation: [UInt8])

    /// The length of a counter cell's path in era 0: a host id (`CounterIncrements`).
    private static let hostLength: Int = 16

    package private(set) var source: TableSchema
    package private(set) var target: TableSchema
    /// Target ids by source id.
    ///
    /// Cells of other columns are of dropped ones.
    package private(set) var columnIDs: [UInt32: UInt32] = [:]
    private var capped: CappedTranslation?

    /// Matches columns by name.
    ///
    /// - Parameter byID: the target is the source at a later time, so columns that it lacks were dropped on purpose.
    /// - Throws: if the target cannot hold the rows.
    package init(from source: TableSchema, to target: TableSchema, byID: Bool = false) throws(RestoreError) {
        self.source = source
        self.target = target
        capped = CappedTranslation(from: source, to: target)
        let name: String = target.qualifiedName
        guard Self.kind(of: source) == Self.kind(of: target) else {
            throw RestoreError("\(name) is a \(Self.kind(of: target)), but was saved as a \(Self.kind(of: source)); drop it")
        }
        // Key columns can be renamed.
        let keys: [String] = [source, target].map { Self.key(of: $0, withNames: source.id != target.id) }
        guard keys[0] == keys[1] else {
            throw RestoreError("\(name) has the primary key \(keys[1]), but was saved with \(keys[0]); drop it")
        }
        for (old, new) in zip(source.partitionKey + source.clustering, target.partitionKey + target.clustering) {
            columnIDs[old.id] = new.id
        }
        for old in source.statics + source.regulars {
            let new: ColumnSchema? = target.column(old.name)
            if byID, new?.id != old.id { continue }
            let saved: String = Self.text(old)
            guard let new else { throw RestoreError("\(name) lacks the saved column \(saved); add it, or drop the table") }
            guard Self.text(new) == saved else {
                throw RestoreError("\(name) has the column \(Self.text(new)), but was saved with \(saved); drop it")
            }
            columnIDs[old.id] = new.id
        }
    }

    /// From the target to the source. Columns that the source lacks get ids that it has never used.
    package var reversed: RowTranslation {
        var back = self
        swap(&back.source, &back.target)
        back.capped = CappedTranslation(from: target, to: source)
        back.columnIDs = [:]
        for column in target.columns { back.columnIDs[column.id] = source.nextColumnID + column.id }
        for (old, new) in columnIDs { back.columnIDs[new] = old }
        return back
    }

    /// Whether a saved SSTable means the same in the target, with its postings and the cells of its dropped columns.
    ///
    /// - Parameter written: the definition with which the file was written.
    package func keepsFile(writtenAs written: TableSchema) -> Bool {
        let drops = [source, target].map { $0.droppedColumns.map { "\($0.name) \($0.id ?? .max) \($0.droppedTime)" } }
        // The target must never give the file's ids to later columns and indexes.
        let hasSameIDs = [source, written].allSatisfy {
            target.agrees(with: $0) && target.nextColumnID >= $0.nextColumnID && target.nextIndexID >= $0.nextIndexID
        }
        return hasSameIDs && drops[0] == drops[1] && columnIDs.allSatisfy { $0.key == $0.value } && capped == nil
            && (!source.isCounter || source.id == target.id) && source.options.compaction == target.options.compaction
    }

    /// The saved indexes, defined as the target needs them.
    package var savedIndexes: [IndexSchema] { source.indexes.map { capped?.translate($0) ?? $0 } }

    /// The saved columns whose values the target does not take.
    package var omittedColumns: [ColumnSchema] { source.columns.filter { columnIDs[$0.id] == nil } }

    /// A conflict for each column with a constraint that the saved rows did not have to meet.
    package var constraintConflicts: [String] {
        target.columns.compactMap { column in
            let saved: [ColumnConstraint] =
                columnIDs.first { $0.value == column.id }.flatMap { source.options.constraints[$0.key] } ?? []
            guard let present = target.options.constraints[column.id], !Set(present).isSubset(of: saved) else { return nil }
            return "\(target.qualifiedName) has a later constraint on \(column.name), which the saved rows may violate;"
                + " remove it with ALTER TABLE and DROP CHECK, or restore where the table does not exist"
        }
    }

    /// A warning for each saved column that the target dropped after the save: that drop deletes restored values too.
    package var dropWarnings: [String] {
        target.droppedColumns.compactMap { dropped in
            let savedTime: Int64 = source.droppedColumns.last { $0.name == dropped.name }?.droppedTime ?? .min
            guard let saved = source.column(dropped.name), let id = dropped.id, columnIDs[saved.id] == id,
                dropped.droppedTime > savedTime
            else { return nil }
            return "\(target.qualifiedName) dropped its column \(dropped.name), so values written before that are not restored;"
                + " to get them back, restore where the table does not exist"
        }
    }

    private static func kind(of table: TableSchema) -> String {
        guard table.collection != nil else { return table.view != nil ? "materialized view" : "table" }
        return (table.isTimeSeries ? "time series collection" : "collection")
            + (table.keepsInsertionOrder ? " in insertion order" : "")
    }

    private static func text(_ column: ColumnSchema, withName: Bool = true) -> String {
        (withName ? "\(column.name) " : "") + "\(column.type)"
            + (column.kind == .static ? " static" : column.isDescending ? " DESC" : "")
    }

    private static func key(of table: TableSchema, withNames: Bool) -> String {
        let partition: String = table.partitionKey.map { text($0, withName: withNames) }.joined(separator: ", ")
        return "(" + (["(\(partition))"] + table.clustering.map { text($0, withName: withNames) }).joined(separator: ", ") + ")"
    }

    /// Checks a mutation of the source and splits it into writes of at most `sizeMax` bytes, unless a cell is larger.
    package func writes(of mutation: [UInt8], sizeMax: Int) throws(MalformedBytes) -> [Write] {
        var writes: [Write] = []
        var writer: MutationWriter = MutationWriter()
        var token: Token?
        func endToken() throws(MalformedBytes) {
            writer.dropEmptyGroup()
            guard let token, !writer.isEmpty else { return }
            let isSmall: Bool = writer.bytes.count <= sizeMax
            let parts = isSmall ? [writer.bytes.array] : try MutationReader.parts(of: writer.bytes.view, sizeMax: sizeMax)
            writes += parts.map { (token, $0) }
            writer.removeAll()
        }
        try forEachEntry(of: mutation) { (key, value) throws(MalformedBytes) in
            if token != Key.token(of: key) {
                try endToken()
                token = Key.token(of: key)
                writer.begin(table: target.storageID)
            }
            writer.add(key: key, value: value)
        }
        try endToken()
        return writes
    }

    /// Checks the form of a mutation of the source and the types of its keys, and then passes its entries as the target needs them.
    func forEachEntry(of mutation: [UInt8], _ body: (ByteView, ByteView) throws(MalformedBytes) -> Void) throws(MalformedBytes) {
        try mutation.withView { (view) throws(MalformedBytes) in try MutationReader.check(view) { _ in target } }
        var row = ByteWriter()
        var cells: [Cell] = []
        // Hashing the id of each cell would cost more than all the rest of its translation.
        let lowIDs: [UInt32?] = (0..<min(source.nextColumnID, 1024)).map { columnIDs[$0] }
        try MutationReader.forEachEntry(of: mutation) { (_, key, value) throws(MalformedBytes) in
            guard value[0] & (EntryHeader.marker | EntryHeader.partitionDeletion) == 0 else { return try body(key, value) }
            row.removeAll()
            try translate(value, lowIDs, cells: &cells, into: &row)
            if !RowMerge.isEmpty(row.view) { try body(key, row.view) }
        }
    }

    /// Appends a row with the target's column ids.
    ///
    /// `lowIDs` are the first of `columnIDs`, and `cells` is scratch memory.
    private func translate(
        _ value: ByteView,
        _ lowIDs: [UInt32?],
        cells: inout [Cell],
        into row: inout ByteWriter
    ) throws(MalformedBytes) {
        var fragment: RowFragment = try RowFragment(value)
        cells.removeAll(keepingCapacity: true)
        while var cell = try fragment.nextCell() {
            let found: UInt32? = Int(cell.column) < lowIDs.count ? lowIDs[Int(cell.column)] : columnIDs[cell.column]
            guard let id = found, !source.dropTimes.hides(cell) else { continue }
            cell.column = id
            cells.append(cell)
        }
        let base: Int64 = fragment.base
        RowEncoder.begin(liveness: fragment.liveness, deletion: fragment.deletion, base: fragment.usesBase ? base : nil, to: &row)
        let paths: [UInt8] = source.isCounter && source.id != target.id ? counterPaths(of: cells) : []
        paths.withView { paths in
            var reader: ByteReader = ByteReader(paths)
            for index in cells.indices where !reader.isAtEnd { cells[index].path = (try? reader.readLengthPrefixed()) ?? .empty }
            cells.sort { $0.order($1) < 0 }
            if let capped { return capped.append(cells, base: base, to: &row) }
            for cell in cells { RowEncoder.append(cell, base: base, to: &row) }
        }
    }

    /// The paths of counter cells in another table, each with its length.
    ///
    /// A node counts in era 0 of every new table, so the saved count and a new one would share a cell, and one would be lost. The saved one
    /// moves to an era named after its table, and back if it ever returns there.
    private func counterPaths(of cells: [Cell]) -> [UInt8] {
        let (leaving, returning): ([UInt8], [UInt8]) = (Array(source.id.bytes.suffix(8)), Array(target.id.bytes.suffix(8)))
        var paths: ByteWriter = ByteWriter()
        for cell in cells {
            var path: [UInt8] = cell.path.array
            // A spare cell has one byte more, and stays with its usual cell.
            let era = path.dropFirst(Self.hostLength).dropLast(path.count % 8)
            if path.count >= Self.hostLength, era.isEmpty {
                path.insert(contentsOf: leaving, at: Self.hostLength)
            } else if era.elementsEqual(returning) {
                path.removeSubrange(era.indices)
            }
            path.withView { paths.appendLengthPrefixed($0) }
        }
        return paths.array
    }
}
