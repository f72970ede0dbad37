// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// Takes only some elements of the collections of a long row, before its fragments are merged. Such a row must never be stored.
///
/// A row may exist by the other elements alone. So a few of those are merged too, and if none is live, the row is read whole.
package final class ElementSlices {
    /// The paths from `lower` on and below `upper`, which is nil for the end of the collection.
    package typealias Paths = (lower: [UInt8], upper: [UInt8]?)

    private struct Fragment {
        let value: ByteView
        let row: RowFragment
        /// As `CellIndexes` gives them; empty if they are not known.
        let offsets: [UInt32]

        /// The cell at an offset among the cells, and where it ends.
        func cell(at offset: Int) throws(MalformedBytes) -> (cell: Cell, end: Int)? {
            var rest: RowFragment = row
            rest.skip(offset)
            return try rest.nextCell().map { ($0, row.cells.count - rest.cells.count) }
        }

        /// How many of `offsets` are of cells before another.
        func offsetCount(before target: Cell) throws(MalformedBytes) -> Int {
            var (low, high): (Int, Int) = (0, offsets.count)
            while low < high {
                let middle: Int = (low + high) / 2
                if try cell(at: Int(offsets[middle]))?.cell.order(target) ?? 0 < 0 { low = middle + 1 } else { high = middle }
            }
            return low
        }

        static func end(of column: UInt32) -> Cell { Cell(column: column + 1, flags: .collectionDeletion, timestamp: 0) }
    }

    /// By ascending column.
    private let slices: [(column: UInt32, paths: [Paths])]
    private var merged: ByteWriter = ByteWriter(capacity: 0)
    private var spare: ByteWriter = ByteWriter(capacity: 0)
    private var part: ByteWriter = ByteWriter(capacity: 0)
    /// How many cells it has passed one by one.
    private(set) var passedCount: Int = 0

    /// - Parameter paths: the wanted elements, by the id of their collection. Other columns stay whole.
    package init(_ paths: [UInt32: [Paths]]) { slices = paths.map { ($0.key, $0.value) }.sorted { $0.column < $1.column } }

    /// Whether a row of so many bytes gains by it.
    package static func pays(forRowSize size: Int) -> Bool { size >= Memtable.longRowMin }

    /// Frees the last row, if that was long.
    package func trim() {
        merged.removeAll(keepingAtMost: Memtable.longRowMin)
        spare.removeAll(keepingAtMost: Memtable.longRowMin)
        part.removeAll(keepingAtMost: Memtable.longRowMin)
    }

    /// The live row at which a merge stands, valid until the next call; nil if it has to be read whole, which reports errors too.
    func row(at cursor: MergeCursor, shadow: Deletion?) -> ByteView? {
        let sources = cursor.pending.prefix(cursor.sourceCount)
        guard let now = cursor.now, sources.contains(where: { Self.pays(forRowSize: cursor.valueOfSource($0).count) }) else {
            return nil
        }
        do throws(MalformedBytes) {
            var fragments: [Fragment] = []
            for source in sources {
                let value: ByteView = cursor.valueOfSource(source)
                var offsets: [UInt32] = []
                if Self.pays(forRowSize: value.count), let file = cursor.sources[source].fileCursor, let blocks = cursor.blocks {
                    offsets = try blocks.cellIndexes.offsets(at: file)
                }
                fragments.append(Fragment(value: value, row: try RowFragment(value), offsets: offsets))
            }
            try merge(fragments, shadow: shadow)
            return try isLive(merged.view, at: now) ? merged.view : nil
        } catch {
            return nil
        }
    }

    private func merge(_ fragments: [Fragment], shadow: Deletion?) throws(MalformedBytes) {
        var slices: [(column: UInt32, paths: [Paths])] = slices
        for index in slices.indices {
            for fragment in fragments { slices[index].paths += try samples(of: slices[index].column, in: fragment) }
            slices[index].paths.sort { $0.lower.sortsBefore($1.lower) }
        }
        for (number, fragment) in fragments.enumerated() {
            part.removeAll()
            part.append(fragment.value.prefix(fragment.value.count - fragment.row.cells.count))
            var place: Int = 0
            for (column, paths) in slices {
                // The deletion of the whole collection comes before its elements.
                try copy(fragment, from: &place, upTo: column, [])
                for (lower, upper) in paths {
                    place = try seek(in: fragment, column, lower, from: place)
                    try copy(fragment, from: &place, upTo: column, upper)
                }
                place = try seek(in: fragment, column, nil, from: place)
            }
            part.append(fragment.row.cells.dropFirst(place))
            spare.removeAll()
            if number > 0 {
                try RowMerge.mergeRows(merged.view, part.view, shadow: shadow, into: &spare)
            } else if let shadow, fragments.count == 1 {
                try RowMerge.filter(part.view, shadow: shadow, into: &spare)
            } else {
                swap(&part, &spare)
            }
            swap(&merged, &spare)
        }
    }

    /// The offset of the first cell, from `start` on, that is not before an element; with nil, behind its column.
    private func seek(in fragment: Fragment, _ column: UInt32, _ path: [UInt8]?, from start: Int) throws(MalformedBytes) -> Int {
        try (path ?? []).withView { (view) throws(MalformedBytes) in
            let target: Cell = path == nil ? Fragment.end(of: column) : Cell(column: column, flags: .path, timestamp: 0, path: view)
            let count: Int = try fragment.offsetCount(before: target)
            var rest: RowFragment = fragment.row
            rest.skip(max(start, count > 0 ? Int(fragment.offsets[count - 1]) : 0))
            var remaining: Int = rest.cells.count
            while let cell = try rest.nextCell(), cell.order(target) < 0 {
                remaining = rest.cells.count
                passedCount &+= 1
            }
            return fragment.row.cells.count - remaining
        }
    }

    private func copy(_ fragment: Fragment, from place: inout Int, upTo column: UInt32, _ path: [UInt8]?) throws(MalformedBytes) {
        let end: Int = try seek(in: fragment, column, path, from: place)
        part.append(fragment.row.cells[place..<end])
        place = end
    }

    /// The first element of a collection, and one of its last. Deletions mostly begin at one end.
    private func samples(of column: UInt32, in fragment: Fragment) throws(MalformedBytes) -> [Paths] {
        let count: Int = try fragment.offsetCount(before: Fragment.end(of: column))
        var paths: [Paths] = []
        for offset in [try seek(in: fragment, column, [], from: 0)] + (count > 0 ? [Int(fragment.offsets[count - 1])] : []) {
            guard let cell = try fragment.cell(at: offset)?.cell, cell.column == column else { continue }
            paths.append((cell.path.array, cell.path.array + [0]))
        }
        return paths
    }

    /// Cells of other columns prove nothing, since their column may have been dropped.
    private func isLive(_ value: ByteView, at now: Int64) throws(MalformedBytes) -> Bool {
        var row: RowFragment = try RowFragment(value)
        if row.liveness?.isLive(at: now) == true { return true }
        while let cell = try row.nextCell() {
            if cell.isLive(at: now), slices.contains(where: { $0.column == cell.column }) { return true }
        }
        return false
    }
}

extension SourceCursor {
    fileprivate var fileCursor: SSTableCursor? {
        switch self {
        case .memtable, .past: nil
        case .sstable(let cursor, _), .partial(let cursor, _, _): cursor
        }
    }
}
