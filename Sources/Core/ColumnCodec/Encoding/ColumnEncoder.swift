// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// Stores the entries of a block as columns. One thread uses it at a time.
///
/// Call `split` for a block, and then `append` for its payload.
package final class ColumnEncoder {
    /// The bytes that a field's values take among the numbers and in the text, and how its column begins.
    typealias Cost = (numbers: Int, text: Int, head: UInt8)

    /// A shorter text is not worth a frame of Zstandard without a dictionary.
    private static var packedSizeMin: Int { 256 }

    private(set) var splitter: EntrySplitter
    private(set) var costs: Scratch<Cost> = Scratch()
    private var columns: Scratch<UInt64> = Scratch()
    /// Where each field's column begins, and a hash that is equal for columns that differ by a constant.
    private var starts: Scratch<(offset: Int, hash: UInt64)> = Scratch()
    private var spare: Scratch<UInt64> = Scratch()
    private var numbers: Scratch<UInt8> = Scratch()
    private var textBytes: Scratch<UInt8> = Scratch()
    private var (numbersSize, textSize): (Int, Int) = (0, 0)
    private var packed: ByteWriter = ByteWriter(capacity: 0)
    private var decoded: Scratch<UInt8> = Scratch()
    /// The bytes that the text took in the last payload.
    private(set) var storedTextSize: Int = 0

    package init(_ layout: TableLayout) { splitter = EntrySplitter(layout) }

    /// What the last block leaves to Zstandard: its fields, shapes and distinct strings. A dictionary is made of these.
    package var text: ByteView { ByteView(textBytes.base, count: textSize) }

    /// The bytes of all else in its payload.
    package var sizeBesideText: Int { numbersSize + 6 }

    /// Takes a block apart; false if it does not suit the codec.
    package func split(_ content: ByteView, arePostings: Bool) -> Bool {
        // Documents whose names are data have too many fields.
        for splitsDocuments in [true, false] {
            guard (try? splitter.split(content, arePostings: arePostings, splitsDocuments: splitsDocuments)) != nil else {
                continue
            }
            encodeColumns(blockSize: content.count)
            return textSize <= ColumnFormat.textSizeMax(blockSize: content.count)
        }
        return false
    }

    /// Appends the payload of the block that was split. It must be checked with `decodes` before it is stored.
    package func append(to writer: inout ByteWriter, level: Int, dictionary: ZstdDictionary?) {
        packed.removeAll()
        if dictionary != nil || textSize >= Self.packedSizeMin {
            Codec.zstd.compress(text, into: &packed, level: level, dictionary: dictionary)
        }
        // Unpacking is a large part of a read's time.
        let isPacked: Bool = packed.count > 0 && textSize - packed.count > (textSize + numbersSize) / 16
        writer.append(isPacked ? ColumnFormat.isPacked | (dictionary == nil ? 0 : ColumnFormat.usesDictionary) : 0)
        writer.appendVarint(splitter.recorder.rowCount)
        writer.appendVarint(textSize)
        if isPacked { writer.appendLengthPrefixed(packed.view) } else { writer.append(text) }
        writer.append(ByteView(numbers.base, count: numbersSize))
        storedTextSize = isPacked ? packed.count : textSize
    }

    /// Whether a payload gives exactly this content.
    package func decodes(_ payload: ByteView, to content: ByteView, dictionary: ZstdDictionary?) -> Bool {
        let target = UnsafeMutableRawBufferPointer(start: decoded.prepare(content.count), count: content.count)
        return ColumnDecoder.decode(payload, into: target, dictionary: dictionary)
            && content.equals(ByteView(decoded.base, count: content.count))
    }

    // MARK: Columns

    private func encodeColumns(blockSize: Int) {
        let (fields, fieldCount) = (splitter.recorder.fields.base, splitter.recorder.fieldCount)
        let (rowCount, stepCount): (Int, Int) = (splitter.recorder.rowCount, splitter.recorder.stepCount)
        let longest: Int = max(gatherColumns(), rowCount)
        // Strings and literals come from the arena, and each run of a shape has a step.
        let textRoom: Int = 8 * blockSize + 2 * fieldCount + 7 * stepCount + 8
        let numbersRoom: Int = 16 * (stepCount + rowCount) + 80 * fieldCount + NumberEncoder.sizeMax(count: longest)
        var text: BytePointer = textBytes.prepare(textRoom)
        putFields(to: &text)
        putShapes(to: &text)
        var encoder: NumberEncoder = NumberEncoder(
            output: numbers.prepare(numbersRoom),
            spare: spare.prepare(NumberEncoder.spareCount(count: longest))
        )
        encoder.putIntegers(splitter.recorder.rowShapes.base, count: rowCount)
        let costs = costs.prepare(fieldCount)
        for index in 0..<fieldCount {
            let (field, before, textBefore) = (fields[index], encoder.output, text)
            let column: WordPointer = columns.base + starts.base[index].offset
            assert(before - numbers.base + NumberEncoder.sizeMax(count: Int(field.count)) <= numbersRoom, "a column has no room")
            if field.kind.hasNumbers {
                if !putRepeated(index, to: &encoder.output) { encoder.put(column, count: Int(field.count), as: field.reading) }
            } else if field.kind.hasColumn {
                putStrings(column, count: Int(field.count), &encoder, text: &text)
            }
            assert(encoder.spare == spare.base, "an encoding has kept its spare words")
            costs[index] = (encoder.output - before, text - textBefore, encoder.output > before ? before.pointee : 0)
        }
        (numbersSize, textSize) = (encoder.output - numbers.base, text - textBytes.base)
        assert(numbersSize <= numbersRoom && textSize <= textRoom, "the columns have outgrown their buffers")
    }

    /// Sorts the values by field, and returns the length of the longest column.
    private func gatherColumns() -> Int {
        let (fields, fieldCount) = (splitter.recorder.fields.base, splitter.recorder.fieldCount)
        let (ids, values, stepCount) = (
            splitter.recorder.stepFields.base, splitter.recorder.stepValues.base, splitter.recorder.stepCount
        )
        let (starts, columns) = (starts.prepare(fieldCount), columns.prepare(stepCount))
        var (end, longest): (Int, Int) = (0, 0)
        for index in 0..<fieldCount {
            end += Int(fields[index].count)
            longest = max(longest, Int(fields[index].count))
            starts[index] = (end, 0)
        }
        assert(end == stepCount, "each value is counted by one field")
        for step in (0..<stepCount).reversed() {
            let offset: Int = starts[Int(ids[step])].offset &- 1
            (starts[Int(ids[step])].offset, columns[offset]) = (offset, values[step])
        }
        return longest
    }

    /// Refers to an earlier column that differs by a constant, as `_id` does from the key; false if there is none.
    private func putRepeated(_ index: Int, to output: inout BytePointer) -> Bool {
        let (fields, starts) = (splitter.recorder.fields.base, starts.base)
        let (column, count): (WordPointer, Int) = (columns.base + starts[index].offset, Int(fields[index].count))
        var hash: UInt64 = 0
        for row in 0..<count { hash &+= (column[row] &- column[0]) ^ (column[row] &- column[0]) &>> 7 }
        hash &+= (column[count / 2] &- column[0]) &* 0x9E37_79B9_7F4A_7C15
        // A constant is as short as a reference, unless it is long and the same.
        if hash == 0, column[0].zigzag >= 1 << 14 { hash = column[0] }
        starts[index].hash = hash
        for source in 0..<(hash == 0 ? 0 : index) where starts[source].hash == hash && fields[source].count == count {
            let other: WordPointer = columns.base + starts[source].offset
            let offset: UInt64 = column[0] &- other[0]
            guard (0..<count).allSatisfy({ column[$0] &- other[$0] == offset }) else { continue }
            output.put(NumberEncoding.repeated.rawValue | (offset == 0 ? 0 : NumberEncoding.flag))
            output.put(varint: source)
            if offset != 0 { output.put(varint: offset.zigzag) }
            return true
        }
        return false
    }

    /// Puts the distinct strings into the text, and their sizes and each value's choice among the numbers.
    private func putStrings(_ strings: WordPointer, count: Int, _ encoder: inout NumberEncoder, text: inout BytePointer) {
        let arena: BytePointer = splitter.recorder.arena.base
        func view(_ string: UInt64) -> ByteView {
            ByteView(arena + Int(string >> 32), count: Int(UInt32(truncatingIfNeeded: string)))
        }
        let (distinct, choices, slots): (WordPointer, WordPointer, WordPointer) = (
            encoder.spare, encoder.spare + count, encoder.spare + 2 * count
        )
        let slotBits: Int = UInt64(count).width + 1
        assert(2 * count + 1 << slotBits <= NumberEncoder.spareCount(count: count), "the hash table does not fit")
        slots.update(repeating: 0, count: 1 << slotBits)
        var distinctCount: Int = 0
        for row in 0..<count {
            let (start, size): (BytePointer, Int) = (arena + Int(strings[row] >> 32), Int(UInt32(truncatingIfNeeded: strings[row])))
            let hash: UInt64 = size <= 8 ? start.word(prefix: size) : Checksum.xxh3(view(strings[row]))
            var slot: Int = Int(truncatingIfNeeded: (hash &* 0x9E37_79B9_7F4A_7C15) &>> UInt64(64 &- slotBits))
            while slots[slot] != 0 {
                let known: UInt64 = distinct[Int(truncatingIfNeeded: slots[slot]) &- 1]
                let isSameSize: Bool = UInt32(truncatingIfNeeded: known) == size
                if isSameSize,
                    size <= 8 ? (arena + Int(known >> 32)).word(prefix: size) == hash : view(known).equals(view(strings[row]))
                {
                    break
                }
                slot = (slot &+ 1) & ((1 &<< slotBits) &- 1)
            }
            if slots[slot] == 0 {
                distinct[distinctCount] = strings[row]
                distinctCount &+= 1
                slots[slot] = UInt64(truncatingIfNeeded: distinctCount)
            }
            choices[row] = slots[slot] &- 1
        }
        // The choices would cost more than a few repeated strings.
        if 8 * distinctCount > 7 * count {
            distinct.update(from: strings, count: count)
            distinctCount = count
        }
        for index in 0..<distinctCount {
            let size: Int = Int(UInt32(truncatingIfNeeded: distinct[index]))
            text.put(arena + Int(distinct[index] >> 32), count: size)
            distinct[index] = UInt64(size)
        }
        encoder.spare += 2 * count
        encoder.output.put(varint: count - distinctCount)
        encoder.putIntegers(distinct, count: distinctCount)
        if distinctCount < count { encoder.putIntegers(choices, count: count) }
        encoder.spare = distinct
    }

    // MARK: Fields and shapes

    private func putFields(to text: inout BytePointer) {
        text.put(varint: splitter.recorder.fieldCount)
        var column: UInt8 = 0
        for index in 0..<splitter.recorder.fieldCount {
            let field: FieldRecorder.Field = splitter.recorder.fields.base[index]
            let (literal, size): (BytePointer, Int) = (splitter.recorder.arena.base + Int(field.literalOffset), field.literalSize)
            let isCell: Bool = size >= 2 && literal[1] == ColumnFormat.plainCell
            let hasOnlyWidth: Bool = field.kind.width.map { size == 3 && literal[2] == $0 } ?? (size == 2)
            if isCell, hasOnlyWidth, literal[0] == column &+ 1 {
                text.put(field.kind.rawValue | ColumnFormat.nextCell << 5)
            } else {
                text.put(field.kind.rawValue | min(UInt8(size), ColumnFormat.longLiteral) << 5)
                if size >= ColumnFormat.longLiteral { text.put(UInt8(size)) }
                text.put(literal, count: size)
            }
            if isCell { column = literal[0] }
        }
    }

    /// Fields are numbered as they first occur, so a shape is a few runs of numbers.
    private func putShapes(to text: inout BytePointer) {
        let shapes = UnsafeBufferPointer(start: splitter.recorder.shapes.base, count: splitter.recorder.shapeCount)
        text.put(varint: shapes.count)
        for shape in shapes { text.put(varint: shape.length) }
        for shape in shapes {
            let ids: UnsafeMutablePointer<FieldRecorder.ID> = splitter.recorder.stepFields.base + shape.start
            var start: Int = 0
            for end in 1...shape.length where end == shape.length || ids[end] != ids[end - 1] &+ 1 {
                text.put(varint: Int(ids[start]))
                text.put(varint: end - start)
                start = end
            }
        }
    }
}
