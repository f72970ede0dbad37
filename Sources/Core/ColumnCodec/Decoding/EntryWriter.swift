// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// Runs the fields of a block's entries, and lays those out as `BlockBuilder` does.
struct EntryWriter {
    typealias Step = UnsafeMutablePointer<UnsafeMutablePointer<DecodedField>>

    /// What one field may write beyond the limit of a key or a value, unless it checks for itself.
    private static var slack: Int { ColumnFormat.literalSizeMax + 2 * ColumnFormat.padding }
    private static var keyRoom: Int { ColumnFormat.keySizeMax + slack }

    private let block: BytePointer
    private let entriesEnd: BytePointer
    private var output: BytePointer
    private var restart: BytePointer
    private var untilRestart: Int = 0
    private let strings: BytePointer
    private var key: BytePointer
    private var previous: (key: BytePointer, size: Int)
    /// Where the partition part of the entry before stands in its key.
    private var partition: (offset: Int, size: Int) = (0, 0)
    private let partitionKey: BytePointer
    private let value: BytePointer
    /// Where the documents and cells begin that are open.
    private let opened: UnsafeMutablePointer<(start: BytePointer, sizeWidth: Int)>

    static func scratchSize(blockSize: Int) -> Int { 16 * ColumnFormat.depthMax + 3 * keyRoom + blockSize + slack }

    /// - Parameter scratch: aligned for pointers.
    init(block: BytePointer, size: Int, rowCount: Int, strings: BytePointer, scratch: BytePointer) throws(ColumnFailure) {
        let restartCount: Int = (rowCount + ColumnFormat.restartInterval - 1) / ColumnFormat.restartInterval
        guard size >= 4 * restartCount + 4 else { throw ColumnFailure() }
        (block + size - 4).store(UInt32(restartCount))
        (self.block, output, self.strings) = (block, block, strings)
        entriesEnd = block + size - 4 - 4 * restartCount
        restart = entriesEnd
        opened = UnsafeMutableRawPointer(scratch).bindMemory(
            to: (start: BytePointer, sizeWidth: Int).self,
            capacity: ColumnFormat.depthMax
        )
        key = scratch + 16 * ColumnFormat.depthMax
        previous = (key + Self.keyRoom, 0)
        partitionKey = key + 2 * Self.keyRoom
        value = key + 3 * Self.keyRoom
    }

    func finish() throws(ColumnFailure) { if output != entriesEnd { throw ColumnFailure() } }

    /// Ends a block whose entries are shorter than they were, and returns its size.
    func closeGap(blockSize: Int) -> Int {
        let trailerSize: Int = block + blockSize - entriesEnd
        output.update(from: entriesEnd, count: trailerSize)
        return output - block + trailerSize
    }

    @inline(__always)
    mutating func write(from first: Step, to end: Step) throws(ColumnFailure) {
        var (place, limit, mark): (BytePointer, BytePointer, BytePointer) = (key, key + ColumnFormat.keySizeMax, key)
        var (keySize, depth): (Int, Int) = (0, 0)
        var step: Step = first
        while step < end {
            guard place <= limit else { throw ColumnFailure() }
            let field: UnsafeMutablePointer<DecodedField> = step.pointee
            step += 1
            place.put(field.pointee.literal, count: Int(field.pointee.literalSize))
            let kind: FieldKind = field.pointee.kind
            @inline(__always) func take() -> UInt64 {
                defer { field.pointee.next += 1 }
                return field.pointee.next.pointee
            }
            if let width = kind.width {
                place.store((take() &<< UInt64(truncatingIfNeeded: 64 &- 8 &* width)).byteSwapped)
                place += width
                continue
            }
            switch kind {
            case .littleEndian4, .littleEndian8:
                place.store(take())
                place += kind == .littleEndian4 ? 4 : 8
            case .varint: place.put(varint: take())
            case .bytes, .sizedBytes, .bsonString:
                let string: UInt64 = take()
                let size: Int = Int(UInt32(truncatingIfNeeded: string))
                guard size <= limit - place else { throw ColumnFailure() }
                if kind == .sizedBytes { place.put(varint: size) }
                if kind == .bsonString {
                    place.store(size &+ 1)
                    place += 4
                }
                place.put(strings + Int(truncatingIfNeeded: string &>> 32), count: size)
                if kind == .bsonString { place.put(0) }
            case .beginDocument, .beginCell1, .beginCell2, .beginCell3:
                guard depth < ColumnFormat.depthMax, keySize > 0 else { throw ColumnFailure() }
                let width: Int = kind == .beginDocument ? 4 : Int(kind.rawValue &- FieldKind.endDocument.rawValue)
                opened[depth] = (place, width)
                depth &+= 1
                place += width
            case .endDocument, .endCell:
                guard depth > 0 else { throw ColumnFailure() }
                depth &-= 1
                try close(opened[depth], as: kind, at: &place)
            case .mark: mark = place
            case .partition, .place, .samePartition:
                guard keySize == 0, place <= limit else { throw ColumnFailure() }
                place = try writePartition(kind, from: mark, to: place)
            case .endKey:
                guard keySize == 0, place > key, place <= limit else { throw ColumnFailure() }
                keySize = place - key
                (place, limit) = (value, value + (entriesEnd - output))
            case .placeOffset: place.put(varint: partition.offset)
            default: break
            }
        }
        guard keySize > 0, depth == 0 else { throw ColumnFailure() }
        try append(keySize: keySize, valueSize: place - value)
    }

    @inline(__always)
    private func close(
        _ open: (start: BytePointer, sizeWidth: Int),
        as kind: FieldKind,
        at place: inout BytePointer
    ) throws(ColumnFailure) {
        guard (kind == .endDocument) == (open.sizeWidth == 4) else { throw ColumnFailure() }
        guard kind == .endCell else {
            place.put(0)
            return open.start.store(UInt32(truncatingIfNeeded: place - open.start))
        }
        let size: Int = place - open.start &- open.sizeWidth
        for index in 0..<open.sizeWidth {
            open.start[index] = UInt8(truncatingIfNeeded: size &>> (7 &* index)) & 0x7F | (index &+ 1 < open.sizeWidth ? 0x80 : 0)
        }
    }

    /// Returns where the key goes on.
    private mutating func writePartition(
        _ kind: FieldKind,
        from mark: BytePointer,
        to end: BytePointer
    ) throws(ColumnFailure) -> BytePointer {
        var place: BytePointer = kind == .partition ? mark : end
        let (size, room): (Int, Int) = (end - mark, key + ColumnFormat.keySizeMax - place)
        guard kind != .samePartition else {
            guard partition.size <= room, partition.offset &+ partition.size <= previous.size else { throw ColumnFailure() }
            let offset: Int = place - key
            place.put(previous.key + partition.offset, count: partition.size)
            partition.offset = offset
            return place
        }
        guard size >= 0, 2 &* size &+ 10 <= room else { throw ColumnFailure() }
        var copy: BytePointer = partitionKey
        copy.put(mark, count: size)
        if kind == .place { place.put(KeyBytes.endTerm) }
        let start: BytePointer = place
        place.store(KeyBytes.token(of: partitionKey, size: size))
        place += 8
        for index in 0..<size {
            let byte: UInt8 = partitionKey[index]
            place.store(UInt16(byte) | 0xFF00)
            place += byte == 0 ? 2 : 1
        }
        place.put(0)
        partition = (start - key, place - start)
        return place
    }

    @inline(__always)
    private mutating func append(keySize: Int, valueSize: Int) throws(ColumnFailure) {
        var shared: Int = 0
        if untilRestart == 0 {
            restart.store(UInt32(truncatingIfNeeded: output - block))
            (restart, untilRestart) = (restart + 4, ColumnFormat.restartInterval)
        } else {
            let most: Int = min(keySize, previous.size)
            while shared < most, (key + shared).word == (previous.key + shared).word { shared &+= 8 }
            if shared < most { shared &+= ((key + shared).word ^ (previous.key + shared).word).trailingZeroBitCount &>> 3 }
            shared = min(shared, most)
        }
        untilRestart &-= 1
        var head: BytePointer = partitionKey
        head.put(varint: shared)
        head.put(varint: keySize &- shared)
        head.put(varint: valueSize)
        let headSize: Int = head - partitionKey
        let rest: Int = entriesEnd - output &- headSize &- (keySize &- shared) &- valueSize
        guard rest >= 0 else { throw ColumnFailure() }
        if rest >= 16 {
            output.put(partitionKey, count: headSize)
            output.put(key + shared, count: keySize &- shared)
            output.put(value, count: valueSize)
        } else {
            // The block has no padding.
            output.update(from: partitionKey, count: headSize)
            (output + headSize).update(from: key + shared, count: keySize - shared)
            (entriesEnd - rest - valueSize).update(from: value, count: valueSize)
            output = entriesEnd - rest
        }
        (key, previous) = (previous.key, (key, keySize))
    }
}

/// What the codec knows of keys. It is repeated from `Key` and `PostingKey`, since a stored payload must never change its meaning.
enum KeyBytes {
    static var clustered: UInt8 { 0x03 }
    static var component: UInt8 { 0x40 }
    static var endTerm: UInt8 { 0x38 }

    /// The first eight bytes of the keys of a partition, as a word.
    @inline(__always)
    static func token(of partitionKey: BytePointer, size: Int) -> UInt64 {
        (UInt64(bitPattern: Murmur3.hash(ByteView(partitionKey, count: size))) ^ 1 << 63).byteSwapped
    }
}
