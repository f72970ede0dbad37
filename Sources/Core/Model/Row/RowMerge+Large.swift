// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// Comparisons of two fragments of a row that save copying or keeping large values.
extension RowMerge {
    /// Fragments of fewer bytes are cheaper to copy than to compare first.
    package static let largeSizeMin: Int = 64 << 10

    /// The one of two fragments that can stand for their merge; nil if neither can, or both are small.
    package static func winner(_ a: ByteView, _ b: ByteView) -> ByteView? {
        guard max(a.count, b.count) >= largeSizeMin, let one = try? RowFragment(a), let two = try? RowFragment(b) else {
            return nil
        }
        return supersedes(one, two) ? a : supersedes(two, one) ? b : nil
    }

    private static func supersedes(_ new: RowFragment, _ old: RowFragment) -> Bool {
        guard !old.isStrict, !new.isStrict, Deletion.stronger(new.deletion, old.deletion) == new.deletion else { return false }
        if let liveness = old.liveness, new.liveness.map({ liveness.supersedes($0) }) ?? true { return false }
        return (try? allSurvivors(of: old, beside: new) { _ in false }) ?? false
    }

    /// `old` without the cells that `new` supersedes, unless that is large. Merged with `new`, it gives the same row as `old`.
    package static func smallRemainder(of old: ByteView, beside new: ByteView) -> [UInt8]? {
        // The cells of a strict row count only with its latest liveness.
        guard let older = try? RowFragment(old), let newer = try? RowFragment(new), !older.isStrict, !newer.isStrict else {
            return nil
        }
        var rest: ByteWriter = ByteWriter()
        let base: Int64? = older.usesBase ? older.base : nil
        RowEncoder.begin(liveness: older.liveness, deletion: older.deletion, base: base, to: &rest)
        let isSmall: Bool? = try? allSurvivors(of: older, beside: newer) { cell in
            guard rest.count + cell.value.count < largeSizeMin else { return false }
            RowEncoder.append(cell, base: base ?? 0, to: &rest)
            return true
        }
        return isSmall == true ? rest.array : nil
    }

    /// A copy of a well-formed fragment in which the large values of one timestamp are empty.
    package static func withoutLargeValues(_ view: ByteView, writtenAt timestamp: Int64) -> [UInt8] {
        guard var row = try? RowFragment(view) else { return view.array }
        var copy: ByteWriter = ByteWriter()
        copy.append(view.prefix(view.count - row.cells.count))
        while var cell = try? row.nextCell() {
            if cell.timestamp == timestamp, cell.value.count >= largeSizeMin { cell.value = .empty }
            RowEncoder.append(cell, base: row.base, to: &copy)
        }
        return copy.array
    }

    /// Whether `body` returns true for each cell of `old` that `new` neither has nor supersedes.
    private static func allSurvivors(
        of old: RowFragment,
        beside new: RowFragment,
        _ body: (Cell) -> Bool
    ) throws(MalformedBytes) -> Bool {
        var (old, new): (RowFragment, RowFragment) = (old, new)
        var rival: Cell? = try new.nextCell()
        while let cell = try old.nextCell() {
            while let passed = rival, passed.order(cell) < 0 { rival = try new.nextCell() }
            if let rival, rival.order(cell) == 0, !cell.supersedes(rival) { continue }
            guard body(cell) else { return false }
        }
        return true
    }
}
