// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// Turns a payload of the column codec back into the content of its block.
///
/// The payload may be anything. Each bound is checked, and the memory is in proportion to the block's stated size.
package final class ColumnDecoder {
    private static let threads: PerThread<ColumnDecoder> = PerThread(key: makeThreadKey())

    private var payload: Scratch<UInt8> = Scratch()
    private var text: Scratch<UInt8> = Scratch()
    private var cellLiterals: Scratch<UInt8> = Scratch()
    private var fields: Scratch<DecodedField> = Scratch()
    private var steps: Scratch<UnsafeMutablePointer<DecodedField>> = Scratch()
    private var shapeStarts: Scratch<Int> = Scratch()
    /// The shape of each entry, and what is needed to read those.
    private var rowShapes: Scratch<UInt64> = Scratch()
    private var values: Scratch<UInt64> = Scratch()
    private var entry: Scratch<UInt8> = Scratch()
    private var gatherer: CellGatherer = CellGatherer()

    /// The most bytes that a block of the codec has.
    package static var blockSizeMax: Int { ColumnFormat.blockSizeMax }

    /// Fills `target`, which must have the size of the original; false if the payload is damaged, or lacks its dictionary.
    package static func decode(_ payload: ByteView, into target: UnsafeMutableRawBufferPointer, dictionary: ZstdDictionary?) -> Bool
    {
        guard target.count <= blockSizeMax, let base = target.baseAddress?.assumingMemoryBound(to: UInt8.self) else { return false }
        let decoder: ColumnDecoder = threads.object { ColumnDecoder() }
        return (try? decoder.decode(payload, into: base, size: target.count, dictionary: dictionary, dropper: nil)) != nil
    }

    /// The same for a block of rows, which may then lack cells of other columns than `columns`, as `CellDropper` says.
    ///
    /// - Returns: the size of the block, which begins `target`; nil if the payload is damaged.
    package static func decode(
        _ payload: ByteView,
        narrowedTo columns: [UInt32],
        into target: UnsafeMutableRawBufferPointer,
        dictionary: ZstdDictionary?
    ) -> Int? {
        guard target.count <= blockSizeMax, let base = target.baseAddress?.assumingMemoryBound(to: UInt8.self) else { return nil }
        let decoder: ColumnDecoder = threads.object { ColumnDecoder() }
        let dropper: CellDropper = CellDropper(columns: columns)
        return try? decoder.decode(payload, into: base, size: target.count, dictionary: dictionary, dropper: dropper)
    }

    /// The values that some columns have in a block of rows: first those of all rows for one column, then those for the next.
    ///
    /// They are valid until the thread decodes another block. Nil if `CellGatherer` cannot take the block, or if it is damaged.
    package static func values(
        of columns: [UInt32],
        in payload: ByteView,
        blockSize: Int,
        dictionary: ZstdDictionary?
    ) -> (rowCount: Int, values: UnsafeBufferPointer<ByteView?>)? {
        guard blockSize <= blockSizeMax else { return nil }
        return try? threads.object { ColumnDecoder() }.values(of: columns, in: payload, size: blockSize, dictionary: dictionary)
    }

    private func values(
        of columns: [UInt32],
        in source: ByteView,
        size: Int,
        dictionary: ZstdDictionary?
    ) throws(ColumnFailure) -> (rowCount: Int, values: UnsafeBufferPointer<ByteView?>) {
        var (shapes, numbers, text) = try begin(source, size: size, dictionary: dictionary)
        guard gatherer.plan(columns, shapes), canDropFields(count: shapes.fieldCount) else { throw ColumnFailure() }
        let strings: BytePointer = text.place
        try readColumns(&numbers, &text, fieldCount: shapes.fieldCount)
        return (shapes.rowCount, gatherer.gather(shapes, strings: strings))
    }

    private func decode(
        _ source: ByteView,
        into block: BytePointer,
        size: Int,
        dictionary: ZstdDictionary?,
        dropper: CellDropper?
    ) throws(ColumnFailure) -> Int {
        var (shapes, numbers, text) = try begin(source, size: size, dictionary: dictionary)
        if let dropper, !narrow(shapes, by: dropper) {
            return try decode(source, into: block, size: size, dictionary: dictionary, dropper: nil)
        }
        let strings: BytePointer = text.place
        try readColumns(&numbers, &text, fieldCount: shapes.fieldCount)
        guard dropper != nil || numbers.input.remaining == 0 && text.remaining == 0 else { throw ColumnFailure() }
        var writer: EntryWriter = try EntryWriter(
            block: block,
            size: size,
            rowCount: shapes.rowCount,
            strings: strings,
            scratch: entry.prepare(EntryWriter.scratchSize(blockSize: size))
        )
        for row in 0..<shapes.rowCount {
            let shape: Int = Int(truncatingIfNeeded: shapes.ofRows[row])
            try writer.write(from: shapes.steps + shapes.starts[shape], to: shapes.steps + shapes.starts[shape &+ 1])
        }
        guard dropper == nil else { return writer.closeGap(blockSize: size) }
        try writer.finish()
        return size
    }

    /// Reads a payload up to its columns.
    @inline(__always)
    private func begin(
        _ source: ByteView,
        size: Int,
        dictionary: ZstdDictionary?
    ) throws(ColumnFailure) -> (DecodedShapes, NumberDecoder, PaddedReader) {
        guard source.count <= 2 * ColumnFormat.blockSizeMax else { throw ColumnFailure() }
        UnsafeMutableRawPointer(payload.prepare(source.count)).copyMemory(from: source.base, byteCount: source.count)
        var input: PaddedReader = PaddedReader(place: payload.base, end: payload.base + source.count)
        let flags: UInt8 = try input.byte()
        let rowCount: Int = try input.count(max: size / 4)
        guard rowCount > 0 else { throw ColumnFailure() }
        var text: PaddedReader = try readText(&input, flags: flags, blockSize: size, dictionary: dictionary)
        let fieldCount: Int = try readFields(&text)
        let shapeCount: Int = try text.count(max: ColumnFormat.shapeCountMax)
        let shapes: WordPointer = rowShapes.prepare(rowCount + shapeCount + NumberDecoder.spareCount(count: rowCount))
        var numbers: NumberDecoder = NumberDecoder(input: input, spare: shapes + rowCount + shapeCount)
        try numbers.readIntegers(into: shapes, count: rowCount)
        let uses: WordPointer = shapes + rowCount
        uses.update(repeating: 0, count: shapeCount)
        for row in 0..<rowCount {
            guard shapes[row] < UInt64(shapeCount) else { throw ColumnFailure() }
            uses[Int(shapes[row])] &+= 1
        }
        try readShapes(
            &text,
            uses: UnsafeMutableBufferPointer(start: uses, count: shapeCount),
            fieldCount: fieldCount,
            blockSize: size
        )
        let decoded: DecodedShapes = DecodedShapes(
            rowCount: rowCount,
            fieldCount: fieldCount,
            count: shapeCount,
            ofRows: shapes,
            uses: uses,
            steps: steps.base,
            starts: shapeStarts.base
        )
        return (decoded, numbers, text)
    }

    /// Returns `canDropFields`.
    private func narrow(_ shapes: DecodedShapes, by dropper: CellDropper) -> Bool {
        let (steps, starts) = (shapes.steps, shapes.starts)
        var start: Int = 0
        for shape in 0..<shapes.count {
            let end: Int = starts[shape + 1]
            starts[shape + 1] = dropper.narrow(steps + start..<steps + end, to: steps + starts[shape]) - steps
            start = end
        }
        return canDropFields(count: shapes.fieldCount)
    }

    /// False if some entries need a field that others drop, since its values would then go to the wrong ones.
    private func canDropFields(count: Int) -> Bool {
        !UnsafeBufferPointer(start: fields.base, count: count).contains { $0.isKept && $0.isDropped }
    }

    private func readText(
        _ input: inout PaddedReader,
        flags: UInt8,
        blockSize: Int,
        dictionary: ZstdDictionary?
    ) throws(ColumnFailure) -> PaddedReader {
        let size: Int = try input.count(max: ColumnFormat.textSizeMax(blockSize: blockSize))
        guard flags != 0 else {
            let start: BytePointer = try input.skip(size)
            return PaddedReader(place: start, end: start + size)
        }
        guard flags == ColumnFormat.isPacked || flags == ColumnFormat.isPacked | ColumnFormat.usesDictionary && dictionary != nil
        else { throw ColumnFailure() }
        let packedSize: Int = try input.count(max: input.remaining)
        let packed: ByteView = ByteView(try input.skip(packedSize), count: packedSize)
        let target = UnsafeMutableRawBufferPointer(start: text.prepare(size), count: size)
        guard Codec.zstd.decompress(packed, into: target, dictionary: flags == ColumnFormat.isPacked ? nil : dictionary) else {
            throw ColumnFailure()
        }
        return PaddedReader(place: text.base, end: text.base + size)
    }

    private func readFields(_ text: inout PaddedReader) throws(ColumnFailure) -> Int {
        let count: Int = try text.count(max: ColumnFormat.fieldCountMax)
        let fields = fields.prepare(count)
        var cellLiteral: BytePointer = cellLiterals.prepare(3 * count)
        var column: UInt8 = 0
        for index in 0..<count {
            let head: UInt8 = try text.byte()
            guard let kind = FieldKind(rawValue: head & 31) else { throw ColumnFailure() }
            var (literal, size): (BytePointer, Int) = (cellLiteral, Int(head >> 5))
            if head >> 5 == ColumnFormat.nextCell {
                (literal[0], literal[1], literal[2]) = (column &+ 1, ColumnFormat.plainCell, UInt8(kind.width ?? 0))
                size = kind.width == nil ? 2 : 3
                cellLiteral += 3
            } else {
                if head >> 5 == ColumnFormat.longLiteral { size = Int(try text.byte()) }
                literal = try text.skip(size)
            }
            if size >= 2, literal[1] == ColumnFormat.plainCell { column = literal[0] }
            fields[index] = DecodedField(literal: literal, next: values.base, count: 0, literalSize: UInt8(size), kind: kind)
        }
        return count
    }

    /// Also counts the values of each field.
    private func readShapes(
        _ text: inout PaddedReader,
        uses: UnsafeMutableBufferPointer<UInt64>,
        fieldCount: Int,
        blockSize: Int
    ) throws(ColumnFailure) {
        var stepsLeft: Int = ColumnFormat.stepCountMax(blockSize: blockSize)
        let starts = shapeStarts.prepare(uses.count + 1)
        starts[0] = 0
        for (shape, useCount) in uses.enumerated() {
            guard useCount > 0 else { throw ColumnFailure() }
            let length: Int = try text.count(max: stepsLeft / Int(useCount))
            stepsLeft -= length * Int(useCount)
            starts[shape + 1] = starts[shape] + length
        }
        let (steps, fields) = (steps.prepare(starts[uses.count]), fields.base)
        for (shape, useCount) in uses.enumerated() {
            var step: Int = starts[shape]
            while step < starts[shape + 1] {
                let first: Int = try text.count(max: fieldCount)
                let runLength: Int = try text.count(max: min(fieldCount - first, starts[shape + 1] - step))
                for field in first..<first + runLength {
                    steps[step] = fields + field
                    fields[field].count &+= UInt32(truncatingIfNeeded: useCount)
                    step &+= 1
                }
            }
        }
    }

    /// The value of a string is its offset among the strings times 2^32, plus its size.
    private func readColumns(_ numbers: inout NumberDecoder, _ text: inout PaddedReader, fieldCount: Int) throws(ColumnFailure) {
        let fields = UnsafeMutableBufferPointer(start: fields.base, count: fieldCount)
        // Nothing behind the last field that is needed is read, and no sizes behind the last string.
        var (total, longest, end, stringsEnd): (Int, Int, Int, Int) = (0, 0, 0, 0)
        for (index, field) in fields.enumerated() where field.kind.hasColumn {
            (total, longest) = (total + Int(field.count), max(longest, Int(field.count)))
            if !field.isDropped { (end, stringsEnd) = (index + 1, field.kind.hasNumbers ? stringsEnd : index + 1) }
        }
        var next: WordPointer = values.prepare(total + longest + NumberDecoder.spareCount(count: longest))
        let distinct: WordPointer = next + total
        numbers.spare = distinct + longest
        let strings: BytePointer = text.place
        for index in 0..<end where fields[index].kind.hasColumn {
            let count: Int = Int(fields[index].count)
            guard count > 0, numbers.input.remaining > 0 else { throw ColumnFailure() }
            fields[index].next = next
            defer { next += count }
            guard fields[index].kind.hasNumbers else {
                let distinctCount: Int = count - (try numbers.input.count(max: count - 1))
                guard index < stringsEnd else {
                    try numbers.skipIntegers(count: distinctCount)
                    if distinctCount < count { try numbers.skipIntegers(count: count) }
                    continue
                }
                let sizes: WordPointer = distinctCount == count ? next : distinct
                try numbers.readIntegers(into: sizes, count: distinctCount)
                for string in 0..<distinctCount {
                    guard sizes[string] <= UInt64(text.remaining) else { throw ColumnFailure() }
                    sizes[string] |= UInt64(try text.skip(Int(sizes[string])) - strings) << 32
                }
                if distinctCount < count, fields[index].isDropped {
                    try numbers.skipIntegers(count: count)
                } else if distinctCount < count {
                    try numbers.readChoices(into: next, count: count, among: sizes, distinctCount: distinctCount)
                }
                continue
            }
            guard fields[index].isDropped else {
                try readNumbers(ofField: index, &numbers)
                continue
            }
            fields[index].skipped = numbers.input.place
            try numbers.skip(count: count)
        }
    }

    private func readNumbers(ofField index: Int, _ numbers: inout NumberDecoder) throws(ColumnFailure) {
        let fields: UnsafeMutablePointer<DecodedField> = fields.base
        let (values, count): (WordPointer, Int) = (fields[index].next, Int(fields[index].count))
        guard numbers.input.place.pointee & 7 == NumberEncoding.repeated.rawValue else {
            return try numbers.read(into: values, count: count)
        }
        let hasOffset: Bool = try numbers.input.byte() & NumberEncoding.flag != 0
        let source: Int = try numbers.input.count(max: index - 1)
        let offset: UInt64 = hasOffset ? try numbers.input.varint().unzigzag : 0
        guard fields[source].kind.hasNumbers, fields[source].count == count else { throw ColumnFailure() }
        if let place = fields[source].skipped.take() {
            var earlier: NumberDecoder = numbers
            earlier.input.place = place
            try readNumbers(ofField: source, &earlier)
        }
        let repeated: WordPointer = fields[source].next
        for row in 0..<count { values[row] = repeated[row] &+ offset }
    }
}

/// The shapes of the block that is being decoded.
struct DecodedShapes {
    let rowCount: Int
    let fieldCount: Int
    let count: Int
    /// The shape of each entry, and how many entries have each shape.
    let ofRows: WordPointer
    let uses: WordPointer
    /// The fields of all shapes, and where each shape begins among them.
    let steps: EntryWriter.Step
    let starts: UnsafeMutablePointer<Int>
}

/// A field of the block that is being decoded.
struct DecodedField: BitwiseCopyable {
    let literal: BytePointer
    /// Its value in the next entry that has it.
    var next: WordPointer
    var count: UInt32
    let literalSize: UInt8
    let kind: FieldKind
    /// Whether `CellDropper` has left it in a shape, and whether it has taken it out of one.
    var isKept: Bool = false
    var isDropped: Bool = false
    /// Where its numbers are stored, as long as they are not decoded.
    var skipped: BytePointer?
}
