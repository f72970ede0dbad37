// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// Collects the fields of a block's entries, their values and the shapes.
///
/// It walks along the bytes of a key or a value. All bytes between the end of one field and the start of the next are that one's
/// literal. So the fields give the same bytes again, wherever they were cut.
struct FieldRecorder: ~Copyable {
    typealias ID = UInt16

    struct Field: BitwiseCopyable {
        /// The kind, the parent and the literal's size; and the literal's first eight bytes.
        let head: UInt64
        let word: UInt64
        /// Where the literal is in the arena.
        let literalOffset: UInt32
        var count: UInt32 = 0
        /// The field that has last followed it.
        var successor: ID = 0
        let owner: ColumnOwner
        let reading: NumberEncoder.Reading

        var kind: FieldKind { FieldKind(rawValue: UInt8(truncatingIfNeeded: head)) ?? .nothing }
        var parent: ID { ID(truncatingIfNeeded: head >> 8) }
        var literalSize: Int { Int(head >> 24) }
    }

    /// The parent of fields that have none.
    static var root: ID { .max }
    private static var slotCount: Int { 2 * ColumnFormat.fieldCountMax }

    /// The block, and behind it the literals and the strings that are not in it as they are.
    private(set) var arena: Scratch<UInt8> = Scratch()
    private(set) var fields: Scratch<Field> = Scratch()
    private(set) var fieldCount: Int = 0
    /// The field and the value of each step. A string is its offset in the arena times 2^32, plus its size.
    private(set) var stepFields: Scratch<ID> = Scratch()
    private(set) var stepValues: Scratch<UInt64> = Scratch()
    private(set) var stepCount: Int = 0
    private(set) var shapes: Scratch<(start: Int, length: Int)> = Scratch()
    private(set) var shapeCount: Int = 0
    private(set) var rowShapes: Scratch<UInt64> = Scratch()
    private(set) var rowCount: Int = 0
    /// Where the next literal begins.
    var pending: BytePointer
    /// That of new fields.
    var owner: ColumnOwner = .structure

    /// A hash table of fields: their numbers plus one.
    private var slots: Scratch<ID> = Scratch()
    private var arenaSize: Int = 0
    private var arenaSizeMax: Int = 0
    private var stepCountMax: Int = 0
    private var rowStart: Int = 0
    private var last: ID = 0

    init() { pending = arena.base }

    /// Forgets the last block, and returns its copy of this one.
    mutating func begin(_ block: ByteView) -> BytePointer {
        (arenaSize, arenaSizeMax) = (block.count, 4 * block.count)
        // Each step but some of a key writes a byte.
        stepCountMax = block.count
        (fieldCount, stepCount, shapeCount, rowCount, rowStart, last) = (0, 0, 0, 0, 0, 0)
        fields.prepare(ColumnFormat.fieldCountMax).pointee = Field(
            head: .max,
            word: 0,
            literalOffset: 0,
            owner: .structure,
            reading: .integers
        )
        slots.prepare(Self.slotCount).update(repeating: 0, count: Self.slotCount)
        stepFields.prepare(stepCountMax)
        stepValues.prepare(stepCountMax)
        shapes.prepare(ColumnFormat.shapeCountMax)
        rowShapes.prepare(block.count / 4)
        UnsafeMutableRawPointer(arena.prepare(arenaSizeMax)).copyMemory(from: block.base, byteCount: block.count)
        return arena.base
    }

    /// Records a field whose value has `size` bytes at `place`. Fields of one kind and literal differ by their parent.
    @inline(__always)
    @discardableResult
    mutating func add(
        _ kind: FieldKind,
        at place: BytePointer,
        size: Int = 0,
        value: UInt64 = 0,
        parent: ID = FieldRecorder.root,
        reading: NumberEncoder.Reading = .integers
    ) throws(ColumnFailure) -> ID {
        let literalSize: Int = place - pending
        let head: UInt64 = UInt64(kind.rawValue) | UInt64(parent) &<< 8 | UInt64(truncatingIfNeeded: literalSize) &<< 24
        let word: UInt64 = pending.word(prefix: literalSize)
        var id: ID = fields.base[Int(last)].successor
        if !matches(id, head: head, word: word, size: literalSize) { id = try find(head: head, word: word, reading: reading) }
        guard stepCount < stepCountMax else { throw ColumnFailure() }
        (stepFields.base[stepCount], stepValues.base[stepCount]) = (id, value)
        stepCount &+= 1
        (last, pending) = (id, place + size)
        return id
    }

    @inline(__always)
    private func matches(_ id: ID, head: UInt64, word: UInt64, size: Int) -> Bool {
        let field: UnsafeMutablePointer<Field> = fields.base + Int(id)
        guard field.pointee.head == head, field.pointee.word == word else { return false }
        let literal: BytePointer = arena.base + Int(field.pointee.literalOffset)
        var offset: Int = 8
        while offset < size {
            guard (literal + offset).word(prefix: size &- offset) == (pending + offset).word(prefix: size &- offset) else {
                return false
            }
            offset &+= 8
        }
        return true
    }

    @inline(never)
    private mutating func find(head: UInt64, word: UInt64, reading: NumberEncoder.Reading) throws(ColumnFailure) -> ID {
        let size: Int = Int(head >> 24)
        guard size <= ColumnFormat.literalSizeMax else { throw ColumnFailure() }
        let tail: UInt64 = size > 8 ? (pending + size - 8).word : 0
        var slot: Int = Int(((head &* 0x9E37_79B9_7F4A_7C15 ^ word &+ tail) &* 0xD6E8_FEB8_6659_FD93) >> 40) % Self.slotCount
        while slots.base[slot] != 0, !matches(slots.base[slot] - 1, head: head, word: word, size: size) {
            slot = (slot + 1) % Self.slotCount
        }
        if slots.base[slot] == 0 {
            guard fieldCount < ColumnFormat.fieldCountMax else { throw ColumnFailure() }
            let offset: Int = try keep(pending, size: size)
            fields.base[fieldCount] = Field(head: head, word: word, literalOffset: UInt32(offset), owner: owner, reading: reading)
            fieldCount += 1
            slots.base[slot] = ID(fieldCount)
        }
        fields.base[Int(last)].successor = slots.base[slot] - 1
        return slots.base[slot] - 1
    }

    /// The offset of some bytes in the arena. Those of a key are copied there, since the next key takes their place.
    @inline(__always)
    private mutating func keep(_ bytes: BytePointer, size: Int) throws(ColumnFailure) -> Int {
        if bytes >= arena.base, bytes + size <= arena.base + arenaSize { return bytes - arena.base }
        guard size <= arenaSizeMax &- arenaSize else { throw ColumnFailure() }
        var end: BytePointer = arena.base + arenaSize
        end.put(bytes, count: size)
        arenaSize &+= size
        return arenaSize &- size
    }

    /// Records a big-endian number of one to eight bytes.
    @inline(__always)
    @discardableResult
    mutating func addNumber(
        at place: BytePointer,
        kind: FieldKind,
        isSigned: Bool = false,
        parent: ID,
        reading: NumberEncoder.Reading = .integers
    ) throws(ColumnFailure) -> ID {
        let size: Int = Int(kind.rawValue) &+ 1
        let (high, shift): (UInt64, Int) = (place.word.byteSwapped, 64 &- 8 &* size)
        let value: UInt64 = isSigned ? UInt64(bitPattern: Int64(bitPattern: high) &>> shift) : high &>> shift
        return try add(kind, at: place, size: size, value: value, parent: parent, reading: reading)
    }

    /// Records a string. A field of its kind covers `whole`, which has the string's size too.
    @inline(__always)
    @discardableResult
    mutating func addString(
        _ kind: FieldKind = .bytes,
        _ string: Range<BytePointer>,
        in whole: Range<BytePointer>? = nil,
        parent: ID
    ) throws(ColumnFailure) -> ID {
        let (size, whole): (Int, Range<BytePointer>) = (string.upperBound - string.lowerBound, whole ?? string)
        let value: UInt64 = UInt64(truncatingIfNeeded: try keep(string.lowerBound, size: size) &<< 32 | size)
        return try add(kind, at: whole.lowerBound, size: whole.upperBound - whole.lowerBound, value: value, parent: parent)
    }

    /// Records the bytes up to `place` that no field has yet.
    @inline(__always)
    mutating func flush(upTo place: BytePointer) throws(ColumnFailure) { if pending < place { try add(.nothing, at: place) } }

    /// Makes the steps since the last call an entry.
    @inline(__always)
    mutating func endRow() throws(ColumnFailure) {
        var shape: Int = rowCount == 0 ? 0 : Int(truncatingIfNeeded: rowShapes.base[rowCount &- 1])
        if shapeCount == 0 || !isCurrent(shape) { shape = try findShape() }
        rowShapes.base[rowCount] = UInt64(truncatingIfNeeded: shape)
        rowCount &+= 1
        rowStart = stepCount
    }

    @inline(__always)
    private func isCurrent(_ shape: Int) -> Bool {
        let (start, length): (Int, Int) = shapes.base[shape]
        return length == stepCount &- rowStart
            && ByteView(stepFields.base + start, count: 2 &* length).equals(
                ByteView(stepFields.base + rowStart, count: 2 &* length)
            )
    }

    @inline(never)
    private mutating func findShape() throws(ColumnFailure) -> Int {
        for shape in 0..<shapeCount where isCurrent(shape) { return shape }
        guard shapeCount < ColumnFormat.shapeCountMax else { throw ColumnFailure() }
        shapes.base[shapeCount] = (rowStart, stepCount - rowStart)
        shapeCount += 1
        return shapeCount - 1
    }

    /// Counts the values of each field, once all entries are recorded.
    mutating func countValues() {
        for row in 0..<rowCount where row == 0 || rowShapes.base[row] != rowShapes.base[row &- 1] {
            var end: Int = row &+ 1
            while end < rowCount, rowShapes.base[end] == rowShapes.base[row] { end &+= 1 }
            let (start, length): (Int, Int) = shapes.base[Int(rowShapes.base[row])]
            for step in start..<start + length {
                fields.base[Int(stepFields.base[step])].count &+= UInt32(truncatingIfNeeded: end &- row)
            }
        }
    }
}
