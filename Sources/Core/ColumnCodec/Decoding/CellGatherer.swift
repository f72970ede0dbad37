// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// Collects the values of some columns from a block, without building its keys and rows.
struct CellGatherer: ~Copyable {
    typealias Step = EntryWriter.Step

    /// A field that has a value, or a part of one.
    struct Part: BitwiseCopyable {
        let field: UnsafeMutablePointer<DecodedField>
        /// Where the values of its column begin.
        let start: Int
        /// The bytes of the value of fixed size that it begins; 0 if it begins none.
        let size: Int
    }

    /// Many columns of very short rows would take far more memory than their block.
    private static var valueCountMax: Int { 64 << 10 }

    private var parts: Scratch<Part> = Scratch()
    /// Where each shape begins among the parts.
    private var partStarts: Scratch<Int> = Scratch()
    private var values: Scratch<UInt64> = Scratch()
    private var numbers: Scratch<UInt8> = Scratch()
    private var (valueCount, numberCount): (Int, Int) = (0, 0)

    /// Marks the fields that it needs as kept, and all others as dropped.
    ///
    /// - Returns: false unless all entries are rows that were inserted without a TTL, and no wanted cell expires or has a path.
    mutating func plan(_ columns: [UInt32], _ shapes: DecodedShapes) -> Bool {
        (valueCount, numberCount) = (columns.count * shapes.rowCount, 0)
        guard valueCount <= Self.valueCountMax else { return false }
        let parts: UnsafeMutablePointer<Part> = parts.prepare(shapes.starts[shapes.count])
        let starts: UnsafeMutablePointer<Int> = partStarts.prepare(shapes.count + 1)
        var count: Int = 0
        starts[0] = 0
        for shape in 0..<shapes.count {
            var (step, end): (Step, Step) = (shapes.steps + shapes.starts[shape], shapes.steps + shapes.starts[shape + 1])
            func drop(upTo place: Step) {
                while step < place {
                    step.pointee.pointee.isDropped = true
                    step += 1
                }
            }
            guard let first = CellDropper.firstCell(of: step..<end) else { return false }
            drop(upTo: first)
            while step < end {
                guard let cell = CellDropper.cell(at: step..<end) else { return false }
                guard let place = columns.firstIndex(of: cell.column), cell.flags & CellDropper.tombstone == 0 else {
                    drop(upTo: cell.end)
                    continue
                }
                guard cell.flags & ~ColumnFormat.plainCell == 0 else { return false }
                // The cell's own timestamp comes first.
                if cell.flags == 0 { drop(upTo: step + 1) }
                var size: Int = (step..<cell.end).reduce(0) { $0 + ($1.pointee.pointee.kind.width ?? 0) }
                while step < cell.end {
                    step.pointee.pointee.isKept = true
                    parts[count] = Part(field: step.pointee, start: place * shapes.rowCount, size: exchange(&size, with: 0))
                    (step, count) = (step + 1, count + 1)
                }
            }
            starts[shape + 1] = count
            numberCount += (count - starts[shape]) * Int(shapes.uses[shape])
        }
        return true
    }

    /// Call it when the kept fields have their values.
    mutating func gather(_ shapes: DecodedShapes, strings: BytePointer) -> UnsafeBufferPointer<ByteView?> {
        let memory: UnsafeMutableRawPointer = UnsafeMutableRawPointer(
            values.prepare(valueCount * MemoryLayout<ByteView?>.stride / 8)
        )
        let values: UnsafeMutablePointer<ByteView?> = memory.initializeMemory(as: ByteView?.self, repeating: nil, count: valueCount)
        var output: BytePointer = numbers.prepare(8 * numberCount)
        let (parts, starts): (UnsafeMutablePointer<Part>, UnsafeMutablePointer<Int>) = (parts.base, partStarts.base)
        for row in 0..<shapes.rowCount {
            let shape: Int = Int(truncatingIfNeeded: shapes.ofRows[row])
            for index in starts[shape]..<starts[shape &+ 1] {
                let part: Part = parts[index]
                let word: UInt64 = part.field.pointee.next.pointee
                part.field.pointee.next += 1
                guard let width = part.field.pointee.kind.width else {
                    let start: BytePointer = strings + Int(truncatingIfNeeded: word &>> 32)
                    values[part.start &+ row] = ByteView(start, count: Int(UInt32(truncatingIfNeeded: word)))
                    continue
                }
                if part.size > 0 { values[part.start &+ row] = ByteView(output, count: part.size) }
                output.store((word &<< UInt64(truncatingIfNeeded: 64 &- 8 &* width)).byteSwapped)
                output += width
            }
        }
        return UnsafeBufferPointer(start: values, count: valueCount)
    }
}
