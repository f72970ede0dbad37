// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// Splits BSON, and the ordered keys of its values. The name of a BSON field is in the literal.
extension FieldRecorder {
    /// A longer array is one string, since each of its positions would be a column with few values.
    private static var elementCountMax: Int { 16 }

    /// The cell's value must begin with a document's size, and have at least as many bytes.
    mutating func addDocumentCell(_ value: Range<BytePointer>, sizeAt start: BytePointer, parent: ID) throws(ColumnFailure) {
        let width: Int = value.lowerBound - start
        try add(width == 1 ? .beginCell1 : width == 2 ? .beginCell2 : .beginCell3, at: start, size: width, parent: parent)
        let id: ID = try addDocument(at: value.lowerBound, parent: parent, depth: 1)
        try addOrderedKeys(value.lowerBound + value.lowerBound.halfWord..<value.upperBound, parent: id)
        try add(.endCell, at: value.upperBound)
    }

    @discardableResult
    private mutating func addDocument(at start: BytePointer, parent: ID, depth: Int) throws(ColumnFailure) -> ID {
        let end: BytePointer = start + start.halfWord - 1
        guard start.halfWord >= 5, end.pointee == 0 else { throw ColumnFailure() }
        let id: ID = try add(.beginDocument, at: start, size: 4, parent: parent)
        var next: BytePointer = start + 4
        while next < end {
            let type: UInt8 = next.pointee
            let place: BytePointer = Self.end(ofName: next + 1)
            let size: Int = try Self.size(ofType: type, at: place, end: end)
            next = place + size
            switch type {
            case 1: try add(.littleEndian8, at: place, size: 8, value: place.word, parent: id, reading: .doubles)
            case 9, 17, 18: try add(.littleEndian8, at: place, size: 8, value: place.word, parent: id)
            case 16:
                let value: UInt64 = UInt64(truncatingIfNeeded: Int32(truncatingIfNeeded: place.word))
                try add(.littleEndian4, at: place, size: 4, value: value, parent: id)
            case 8: try addNumber(at: place, kind: .bigEndian1, parent: id)
            case 7: try addObjectID(at: place, parent: id)
            case 19:
                let low: ID = try add(.littleEndian8, at: place, size: 8, value: place.word, parent: id)
                try add(.littleEndian8, at: place + 8, size: 8, value: (place + 8).word, parent: low)
            case 2 where size >= 5 && next[-1] == 0: try addString(.bsonString, place + 4..<next - 1, in: place..<next, parent: id)
            case 3 where depth + 1 < ColumnFormat.depthMax: try addDocument(at: place, parent: id, depth: depth + 1)
            case 4 where depth + 1 < ColumnFormat.depthMax && Self.isShortArray(place..<next):
                try addDocument(at: place, parent: id, depth: depth + 1)
            case _ where size == 0: try add(.nothing, at: place)
            default: try addString(.bytes, place..<next, parent: id)
            }
        }
        try add(.endDocument, at: end, size: 1)
        return id
    }

    /// Behind the next zero byte. The one that ends the document stops the search.
    @inline(__always)
    private static func end(ofName start: BytePointer) -> BytePointer {
        var place: BytePointer = start
        while true {
            let zeros: UInt64 = (place.word &- 0x0101_0101_0101_0101) & ~place.word & 0x8080_8080_8080_8080
            if zeros != 0 { return place + (zeros.trailingZeroBitCount &>> 3 &+ 1) }
            place += 8
        }
    }

    @inline(__always)
    private static func size(ofType type: UInt8, at place: BytePointer, end: BytePointer) throws(ColumnFailure) -> Int {
        guard place <= end else { throw ColumnFailure() }
        let size: Int =
            switch type {
            case 1, 9, 17, 18: 8
            case 16: 4
            case 2, 13, 14: 4 &+ place.halfWord
            case 3, 4, 15: place.halfWord
            case 5: 5 &+ place.halfWord
            case 6, 10, 127, 255: 0
            case 7: 12
            case 8: 1
            case 11 where Self.end(ofName: place) <= end: Self.end(ofName: Self.end(ofName: place)) - place
            case 12: 16 &+ place.halfWord
            case 19: 16
            default: .max
            }
        guard size <= end - place else { throw ColumnFailure() }
        return size
    }

    private static func isShortArray(_ array: Range<BytePointer>) -> Bool {
        let end: BytePointer = array.upperBound - 1
        guard end - array.lowerBound >= 4, end.pointee == 0 else { return false }
        var next: BytePointer = array.lowerBound + 4
        for _ in 0..<elementCountMax where next < end {
            let place: BytePointer = Self.end(ofName: next + 1)
            guard let size = try? size(ofType: next.pointee, at: place, end: end) else { return false }
            next = place + size
        }
        return next == end
    }

    /// Its seconds, its writer and its counter.
    @inline(__always)
    @discardableResult
    private mutating func addObjectID(at place: BytePointer, parent: ID) throws(ColumnFailure) -> ID {
        let seconds: ID = try addNumber(at: place, kind: .bigEndian4, parent: parent)
        return try addNumber(at: place + 9, kind: .bigEndian3, parent: addNumber(at: place + 4, kind: .bigEndian5, parent: seconds))
    }

    /// The keys of a descending index are inverted. What is not known here is one string, up to the end.
    @discardableResult
    mutating func addOrderedKeys(_ keys: Range<BytePointer>, parent: ID) throws(ColumnFailure) -> ID {
        var (place, id): (BytePointer, ID) = (keys.lowerBound, parent)
        while place < keys.upperBound {
            let (type, size): (UInt8, Int) = (place.pointee, keys.upperBound - place)
            switch type {
            case 80 where size >= 13, ~80 where size >= 13: id = try addObjectID(at: place + 1, parent: id)
            case 100 where size >= 9, ~100 where size >= 9, 0xF1 where size >= 9:
                id = try addNumber(at: place + 1, kind: .bigEndian8, parent: id)
            case 30 where size >= 10 && place[9] == 0, ~30 where size >= 10 && place[9] == 0xFF:
                id = try addNumber(at: place + 1, kind: .bigEndian8, parent: id)
                place += 10
                continue
            case 40, ~40:
                let zero: UInt8 = type == 40 ? 0 : 0xFF
                var end: BytePointer = place + 1
                while end + 2 < keys.upperBound, end[0] != zero || end[1] != zero { end += 1 }
                id = try addString(.bytes, place..<min(end + 2, keys.upperBound), parent: id)
            default: id = try addString(.bytes, place..<keys.upperBound, parent: id)
            }
            place = pending
        }
        return id
    }
}
