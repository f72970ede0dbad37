// SPDX-License-Identifier: Apache-2.0

/// Takes the cells that a scan does not use out of the shapes of a block.
///
/// Only a row that was inserted without a TTL loses cells, and only those with the timestamp of that insert. So the row exists
/// without them, and any deletion of its liveness would have hidden them too.
struct CellDropper {
    typealias Step = EntryWriter.Step

    /// What the codec knows of `RowFragment` and `Cell.Flags`.
    private static var lastingRow: UInt8 { 1 }
    static var tombstone: UInt8 { 1 }
    static var expiring: UInt8 { 2 }
    static var path: UInt8 { 4 }

    /// The ids of the columns that stay.
    let columns: [UInt32]

    /// Moves the steps that stay to `target`, which must not be behind them, and marks their fields.
    ///
    /// - Returns: where they end.
    func narrow(_ shape: Range<Step>, to target: Step) -> Step {
        var (step, target): (Step, Step) = (shape.lowerBound, target)
        func keep(upTo end: Step) {
            while step < end {
                step.pointee.pointee.isKept = true
                target.pointee = step.pointee
                (step, target) = (step + 1, target + 1)
            }
        }
        keep(upTo: Self.firstCell(of: shape) ?? shape.upperBound)
        while step < shape.upperBound, let cell = Self.cell(at: step..<shape.upperBound) {
            let hasRowTimestamp: Bool = cell.flags & ~(Self.tombstone | Self.expiring | Self.path) == ColumnFormat.plainCell
            if !hasRowTimestamp || columns.contains(cell.column) { keep(upTo: cell.end) }
            while step < cell.end {
                step.pointee.pointee.isDropped = true
                step += 1
            }
        }
        keep(upTo: shape.upperBound)
        return target
    }

    /// Nil unless the shape is that of a row that was inserted without a TTL.
    static func firstCell(of shape: Range<Step>) -> Step? {
        var step: Step = shape.lowerBound
        while step < shape.upperBound, step.pointee.pointee.kind != .endKey { step += 1 }
        guard shape.upperBound - step >= 2 else { return nil }
        let header: DecodedField = step[1].pointee
        return header.kind == .varint && header.literalSize == 1 && header.literal[0] == lastingRow ? step + 2 : nil
    }

    /// The cell with which some steps begin; nil unless they are cut as `EntrySplitter` cuts a cell without a document.
    @inline(__always)
    static func cell(at steps: Range<Step>) -> (column: UInt32, flags: UInt8, end: Step)? {
        var step: Step = steps.lowerBound
        var literal: BytePointer = step.pointee.pointee.literal
        var literalEnd: BytePointer = literal + Int(step.pointee.pointee.literalSize)
        guard let column = UInt32(exactly: literal.takeVarint()), literal < literalEnd else { return nil }
        let flags: UInt8 = literal.pointee
        literal += 1
        /// Passes a field, of whose literal nothing may be left.
        func pass(_ kind: FieldKind) -> Bool {
            guard step < steps.upperBound, literal == literalEnd, step.pointee.pointee.kind == kind else { return false }
            step += 1
            guard step < steps.upperBound else { return true }
            literal = step.pointee.pointee.literal
            literalEnd = literal + Int(step.pointee.pointee.literalSize)
            return true
        }
        let timeCount: Int = (flags & 8 == 0 ? 1 : 0) + (flags & 0x13 != 0 ? 1 : 0) + (flags & expiring != 0 ? 1 : 0)
        for _ in 0..<timeCount where !pass(.varint) { return nil }
        if flags & path != 0, !pass(.sizedBytes) { return nil }
        if flags & 0x11 != 0 || pass(.sizedBytes) { return step > steps.lowerBound ? (column, flags, step) : nil }
        guard literalEnd - literal == 1, literal.pointee < 0x80 else { return nil }
        var size: Int = Int(literal.pointee)
        literal += 1
        repeat {
            guard step < steps.upperBound, let width = step.pointee.pointee.kind.width, pass(step.pointee.pointee.kind) else {
                return nil
            }
            size -= width
        } while size > 0
        return size == 0 ? (column, flags, step) : nil
    }
}
