// SPDX-License-Identifier: Apache-2.0

package import Bytes
internal import Model

extension MutationReader {
    /// Divides a mutation that is too large to be written at once into several that come to the same, in whatever order they
    /// are written.
    ///
    /// Clients can't write so much at once. But a row grows by many writes, and who lacks it, as a replica that was away or is
    /// new, gets all of it together.
    ///
    /// - Parameter sizeMax: the most bytes of each, but for what a single cell takes.
    package static func parts(of mutation: ByteView, sizeMax: Int) throws(MalformedBytes) -> [[UInt8]] {
        var division = MutationDivision(sizeMax: sizeMax)
        var reader = MutationReader(mutation)
        while let group = try reader.nextGroup() {
            for _ in 0..<group.count {
                let (key, value) = try reader.nextEntry()
                let isRow = value.count > 0 && value[0] & (EntryHeader.marker | EntryHeader.partitionDeletion) == 0
                if isRow, !division.canHold(value, at: key) {
                    try division.add(row: value, at: key, of: group.storageID)
                } else {
                    division.add(value, at: key, of: group.storageID)
                }
            }
        }
        return division.finish()
    }
}

/// The parts of a mutation as they are made.
private struct MutationDivision: ~Copyable {
    /// The most bytes that an entry takes beside its key and value, the beginning of its table's group among them.
    private static let entryOverhead = 40
    /// The same of a cell beside its path and value.
    private static let cellOverhead = 48

    private let sizeMax: Int
    private var parts: [[UInt8]] = []
    private var writer = MutationWriter()
    /// The table whose entries are being added to `writer`; nil if it is empty.
    private var table: UUID?

    init(sizeMax: Int) { self.sizeMax = sizeMax }

    /// Whether an entry fits into a part.
    func canHold(_ value: ByteView, at key: ByteView) -> Bool {
        key.count + value.count + Self.entryOverhead <= sizeMax
    }

    mutating func finish() -> [[UInt8]] {
        end()
        return parts
    }

    private mutating func end() {
        guard table != nil else { return }
        parts.append(writer.bytes.array)
        writer.removeAll()
        table = nil
    }

    mutating func add(_ value: ByteView, at key: ByteView, of table: UUID) {
        if writer.bytes.count + key.count + value.count + Self.entryOverhead > sizeMax { end() }
        if self.table != table { writer.begin(table: table) }
        self.table = table
        writer.add(key: key, value: value)
    }

    /// Adds a row as several fragments, which are merged where they are written.
    mutating func add(row: ByteView, at key: ByteView, of table: UUID) throws(MalformedBytes) {
        let room = sizeMax - key.count - Self.entryOverhead
        // Each part has the key once more. One that leaves next to nothing for the row, as no client's does, would make far more of
        // it than there is: it stays whole, and is refused for its size.
        guard room > key.count / 8 else { return add(row, at: key, of: table) }
        var rest = try RowFragment(row)
        var base = rest.liveness?.timestamp ?? 0
        var fragment = ByteWriter(capacity: 4096)
        RowEncoder.begin(liveness: rest.liveness, deletion: rest.deletion, isStrict: rest.isStrict, to: &fragment)
        while let cell = try rest.nextCell() {
            if fragment.count + cell.path.count + cell.value.count + Self.cellOverhead > room {
                if !RowMerge.isEmpty(fragment.view) { add(fragment.view, at: key, of: table) }
                fragment.removeAll()
                base = cell.timestamp
                // Cells of a strict row count only beside its liveness.
                let liveness = rest.isStrict ? rest.liveness : nil
                RowEncoder.begin(liveness: liveness, base: base, isStrict: rest.isStrict, to: &fragment)
            }
            RowEncoder.append(cell, base: base, to: &fragment)
        }
        add(fragment.view, at: key, of: table)
    }
}
