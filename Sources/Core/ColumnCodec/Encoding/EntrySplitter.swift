// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// Cuts the entries of a block into fields: rows by `Key` and `RowFragment`, and postings by `PostingKey`.
struct EntrySplitter: ~Copyable {
    private typealias ID = FieldRecorder.ID
    private typealias Form = TableLayout.Form

    /// The parents that keep the parts of an entry apart.
    private enum Part {
        static var partitionKey: ID { .max - 1 }
        static var clustering: ID { .max - 2 }
        static var keyEnd: ID { .max - 3 }
        static var header: ID { .max - 4 }
        static var cell: ID { .max - 5 }
        static var term: ID { .max - 6 }
    }

    private(set) var recorder: FieldRecorder = FieldRecorder()
    private let layout: TableLayout
    /// The key, the partition part of the key before, and its partition key.
    private var keys: Scratch<UInt8> = Scratch()
    private var partitionSize: Int = 0
    private var splitsDocuments: Bool = true
    private var lastIndex: (id: Int, form: Form) = (-1, .bytes)

    private static var keyRoom: Int { ColumnFormat.keySizeMax + ColumnFormat.padding }
    private var lastPartition: BytePointer { keys.base + Self.keyRoom }
    private var partitionKey: BytePointer { keys.base + 2 * Self.keyRoom }

    init(_ layout: TableLayout) {
        self.layout = layout
        keys.prepare(3 * Self.keyRoom)
    }

    /// - Parameter splitsDocuments: if false, each document is one string.
    mutating func split(_ content: ByteView, arePostings: Bool, splitsDocuments: Bool) throws(ColumnFailure) {
        guard content.count >= 12, content.count <= ColumnFormat.blockSizeMax else { throw ColumnFailure() }
        let block: BytePointer = recorder.begin(content)
        let entriesSize: Int = content.count - 4 - 4 * (block + content.count - 4).halfWord
        guard entriesSize > 0 else { throw ColumnFailure() }
        var entries: PaddedReader = PaddedReader(place: block, end: block + entriesSize)
        var keySize: Int = 0
        (partitionSize, self.splitsDocuments) = (0, splitsDocuments)
        while entries.remaining > 0 {
            let shared: Int = try entries.count(max: keySize)
            let unshared: Int = try entries.count(max: ColumnFormat.keySizeMax &- shared)
            let valueSize: Int = try entries.count(max: entries.remaining)
            var keyEnd: BytePointer = keys.base + shared
            keyEnd.put(try entries.skip(unshared), count: unshared)
            keySize = shared &+ unshared
            let start: BytePointer = try entries.skip(valueSize)
            guard valueSize > 0 else { throw ColumnFailure() }
            let value: PaddedReader = PaddedReader(place: start, end: entries.place)
            recorder.pending = keys.base
            if arePostings {
                try addPosting(keyEnd: keyEnd, value)
            } else {
                try addKey(keys.base..<keyEnd)
                try addValue(value)
            }
            try recorder.endRow()
        }
        recorder.countValues()
    }

    // MARK: Keys

    /// Copies the partition key of a key to `partitionKey`, and returns its size and where the key goes on.
    private func unescape(_ key: Range<BytePointer>) throws(ColumnFailure) -> (size: Int, rest: BytePointer) {
        var (place, copy): (BytePointer, BytePointer) = (key.lowerBound + 8, partitionKey)
        while place < key.upperBound {
            let byte: UInt8 = place.pointee
            guard byte != 0 || place + 1 < key.upperBound && place[1] == 0xFF else {
                guard KeyBytes.token(of: partitionKey, size: copy - partitionKey) == key.lowerBound.word else { break }
                return (copy - partitionKey, place + 1)
            }
            copy.put(byte)
            place += byte == 0 ? 2 : 1
        }
        throw ColumnFailure()
    }

    /// The key of a row, or the place in that of a posting.
    @inline(__always)
    private mutating func addKey(_ key: Range<BytePointer>) throws(ColumnFailure) {
        let start: BytePointer = key.lowerBound
        recorder.owner = .partitionKey
        if partitionSize > 0, key.upperBound - start > partitionSize, start[partitionSize] != 0xFF,
            ByteView(start, count: partitionSize).equals(ByteView(lastPartition, count: partitionSize))
        {
            try recorder.add(.samePartition, at: start, size: partitionSize)
        } else {
            if start != keys.base { try recorder.add(.mark, at: start) }
            let (size, rest): (Int, BytePointer) = try unescape(key)
            recorder.pending = partitionKey
            try add(partitionKey..<partitionKey + size, as: layout.partitionKey, isKey: false, parent: Part.partitionKey)
            try recorder.add(.partition, at: partitionKey + size)
            var copy: BytePointer = lastPartition
            partitionSize = rest - start
            copy.put(start, count: partitionSize)
            recorder.pending = rest
        }
        try addClustering(recorder.pending..<key.upperBound)
    }

    @inline(__always)
    private mutating func addClustering(_ rest: Range<BytePointer>) throws(ColumnFailure) {
        var (place, id): (BytePointer, ID) = (min(rest.lowerBound + 1, rest.upperBound), Part.clustering)
        let end: BytePointer = rest.upperBound
        if end - place > 1, rest.lowerBound.pointee == KeyBytes.clustered {
            for (position, form) in layout.clustering.enumerated() {
                recorder.owner = .clustering(position: Int32(truncatingIfNeeded: position))
                guard place.pointee == KeyBytes.component, let next = Self.end(ofComponent: place + 1..<end, form) else { break }
                id = try add(place + 1..<next, as: form, isKey: true, parent: id)
                place = next
            }
        }
        if end - place > 1 { try recorder.addString(.bytes, place..<end, parent: Part.keyEnd) }
        try recorder.add(.endKey, at: end)
    }

    /// Where a component ends that begins some bytes, which also have the end of the key; nil if its form does not tell.
    @inline(__always)
    private static func end(ofComponent bytes: Range<BytePointer>, _ form: Form) -> BytePointer? {
        var place: BytePointer = bytes.lowerBound + form.size
        if form == .text || form == .descendingText {
            let zero: UInt8 = form == .text ? 0 : 0xFF
            while place < bytes.upperBound, place[0] != zero || place[1] == ~zero { place += place[0] == zero ? 2 : 1 }
            place += 1
        }
        return place > bytes.lowerBound && place < bytes.upperBound ? place : nil
    }

    /// Cuts a value by its form, if it has that size.
    @inline(__always)
    @discardableResult
    private mutating func add(_ bytes: Range<BytePointer>, as form: Form, isKey: Bool, parent: ID) throws(ColumnFailure) -> ID {
        let place: BytePointer = bytes.lowerBound
        guard form != .orderedKeys else { return try recorder.addOrderedKeys(bytes, parent: parent) }
        switch form.size == bytes.upperBound - place ? form : .bytes {
        case .int1: return try recorder.addNumber(at: place, kind: .bigEndian1, isSigned: !isKey, parent: parent)
        case .int2: return try recorder.addNumber(at: place, kind: .bigEndian2, isSigned: !isKey, parent: parent)
        case .int4: return try recorder.addNumber(at: place, kind: .bigEndian4, isSigned: !isKey, parent: parent)
        case .int8: return try recorder.addNumber(at: place, kind: .bigEndian8, parent: parent)
        case .float: return try recorder.addNumber(at: place, kind: .bigEndian4, isSigned: true, parent: parent, reading: .floats)
        case .double: return try recorder.addNumber(at: place, kind: .bigEndian8, parent: parent, reading: .doubles)
        case .uuid, .timeUUID, .attempt: return try addIdentifier(at: place, as: form, parent: parent)
        default: return try recorder.addString(.bytes, bytes, parent: parent)
        }
    }

    private mutating func addIdentifier(at place: BytePointer, as form: Form, parent: ID) throws(ColumnFailure) -> ID {
        // The first half of a time UUID has the low part of its time first.
        var id: ID = try recorder.addNumber(at: place, kind: form == .timeUUID ? .bigEndian4 : .bigEndian8, parent: parent)
        if form == .timeUUID { id = try recorder.addNumber(at: place + 4, kind: .bigEndian4, parent: id) }
        id = try recorder.addNumber(at: place + 8, kind: .bigEndian8, parent: id)
        guard form == .attempt else { return id }
        return try recorder.addNumber(
            at: place + 20,
            kind: .bigEndian8,
            parent: recorder.addNumber(at: place + 16, kind: .bigEndian4, parent: id)
        )
    }

    // MARK: Values

    @inline(__always)
    @discardableResult
    private mutating func addVarints(_ count: Int, _ value: inout PaddedReader, parent: ID) throws(ColumnFailure) -> ID {
        var id: ID = parent
        for _ in 0..<count {
            let start: BytePointer = value.place
            let number: UInt64 = try value.varint()
            id = try recorder.add(.varint, at: start, size: value.place - start, value: number, parent: id)
        }
        return id
    }

    @inline(__always)
    private mutating func addValue(_ bytes: PaddedReader) throws(ColumnFailure) {
        var value: PaddedReader = bytes
        (recorder.pending, recorder.owner) = (value.place, .times)
        let header: Int = Int(try value.byte())
        var id: ID = Part.header
        if header & 0xE0 != 0 {
            // A marker or a partition deletion has only times.
            while value.remaining > 0 { id = try addVarints(1, &value, parent: id) }
        } else {
            let livenessCount: Int = header & 1 == 0 ? 0 : header & 2 == 0 ? 1 : 3
            try addVarints(livenessCount &+ (header & 4) &>> 1 &+ (header & 8) &>> 3, &value, parent: id)
        }
        while value.remaining > 0 { try addCell(&value) }
        try recorder.flush(upTo: value.end)
    }

    @inline(__always)
    private mutating func addCell(_ row: inout PaddedReader) throws(ColumnFailure) {
        let column: Int = try row.count(max: Int(Int32.max))
        let flags: UInt8 = try row.byte()
        var id: ID = Part.cell
        if flags != ColumnFormat.plainCell {
            recorder.owner = .times
            id = try addVarints(
                (flags & 8 == 0 ? 1 : 0) &+ (flags & 0x13 != 0 ? 1 : 0) &+ (flags & 2 != 0 ? 1 : 0),
                &row,
                parent: id
            )
        }
        recorder.owner = .cell(column: Int32(truncatingIfNeeded: column))
        if flags & 4 != 0 {
            let start: BytePointer = row.place
            let path: BytePointer = try row.skip(row.count(max: row.remaining))
            id = try recorder.addString(.sizedBytes, path..<row.place, in: start..<row.place, parent: id)
        }
        guard flags & 0x11 == 0 else { return }
        let start: BytePointer = row.place
        let size: Int = try row.count(max: row.remaining)
        let value: BytePointer = try row.skip(size)
        let form: Form = column < layout.cells.count ? layout.cells[column] : .bytes
        if size > 0, size == form.size {
            try add(value..<row.place, as: form, isKey: false, parent: id)
        } else if form == .document, splitsDocuments, size >= 5, value.halfWord <= size {
            try recorder.addDocumentCell(value..<row.place, sizeAt: start, parent: id)
        } else {
            try recorder.addString(.sizedBytes, value..<row.place, in: start..<row.place, parent: id)
        }
    }

    // MARK: Postings

    private mutating func addPosting(keyEnd: BytePointer, _ bytes: PaddedReader) throws(ColumnFailure) {
        var value: PaddedReader = bytes
        let key: BytePointer = keys.base
        let place: BytePointer = key + (try value.count(max: keyEnd - key))
        guard place - key > 4, place[-1] == KeyBytes.endTerm else { throw ColumnFailure() }
        if key.halfWord != lastIndex.id { lastIndex = (key.halfWord, layout.terms[UInt32(key.halfWord).byteSwapped] ?? .bytes) }
        recorder.owner = .term
        if lastIndex.form != .orderedKeys {
            let isComponent: Bool = lastIndex.form.size > 0 && place - key == lastIndex.form.size + 6
            try add(
                key + (isComponent ? 5 : 4)..<place - 1,
                as: isComponent ? lastIndex.form : .bytes,
                isKey: true,
                parent: Part.term
            )
            try addKey(place..<keyEnd)
        } else {
            let (size, rest): (Int, BytePointer) = try unescape(place..<keyEnd)
            let copy: BytePointer = place - 1 - min(size, place - key - 5)
            guard ByteView(copy, count: place - 1 - copy).equals(ByteView(partitionKey, count: size)) else { throw ColumnFailure() }
            let term: ID = try recorder.addOrderedKeys(key + 4..<copy, parent: Part.term)
            try recorder.add(.mark, at: copy, parent: term)
            recorder.owner = .partitionKey
            try recorder.addOrderedKeys(copy..<place - 1, parent: Part.partitionKey)
            try recorder.add(.place, at: place - 1, size: rest - place + 1)
            partitionSize = 0
            try addClustering(rest..<keyEnd)
        }
        (recorder.pending, recorder.owner) = (bytes.place, .address)
        var id: ID = try recorder.add(.placeOffset, at: bytes.place, size: value.place - bytes.place)
        while value.remaining > 0 { id = try addVarints(1, &value, parent: id) }
    }
}
