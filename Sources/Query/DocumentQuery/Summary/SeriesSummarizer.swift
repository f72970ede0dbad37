// SPDX-License-Identifier: Apache-2.0

internal import BSON
package import Bytes

/// Makes the summary that a `SeriesOutline` describes, of measurements in any order.
///
/// Its window is the shortest of a minute, an hour, a day and all times with which the entries fit their limits. Without one, the
/// outline has no level.
package final class SeriesSummarizer {
    private final class Entry {
        /// The encoded field; empty if the measurements have none.
        let source: [UInt8]
        var rowCount: Int = 0
        var (first, last): (Int64, Int64) = (.max, .min)
        /// Of the first measurement in natural order: its place as `GroupTable` has it, its encoded `_id`, and its record key.
        var origin: (position: [UInt8], id: [UInt8], recordKeySize: Int) = ([], [], 0)
        var numbers: [NumberSummary] = []

        init(source: ByteView) { self.source = source.array }

        func extend(toFieldCount count: Int) { while numbers.count < count { numbers.append(NumberSummary()) } }

        func merge(_ other: Entry) {
            if rowCount == 0 || other.origin.position.lexicographicallyPrecedes(origin.position) { origin = other.origin }
            (rowCount, first, last) = (rowCount + other.rowCount, min(first, other.first), max(last, other.last))
            extend(toFieldCount: other.numbers.count)
            for field in other.numbers.indices { numbers[field].merge(other.numbers[field]) }
        }
    }

    /// The entries of one window.
    private struct Level {
        let window: Int64
        var keys: KeyTable = KeyTable()
        var entries: [Entry] = []
        /// The bytes of their sources and `_id`s.
        var keySize: Int = 0

        mutating func entry(of source: ByteView, at time: Int64, _ key: inout ByteWriter) -> Entry {
            let offset: Int64 = window == 0 ? time : time % window
            key.removeAll()
            key.appendLittleEndian(time - (offset < 0 ? offset + window : offset))
            key.append(source)
            if let number = keys.number(of: key.view) { return entries[number] }
            keys.append(key.view)
            entries.append(Entry(source: source))
            keySize += 2 * source.count
            return entries[entries.count - 1]
        }
    }

    /// In milliseconds. Each divides the next.
    private static let windows: [Int64] = [60_000, 3_600_000, 86_400_000, 0]
    /// Entries must average so many measurements, or they would save little.
    private static let rowsPerEntry: Int = 8
    private static let fieldCountMax: Int = 32
    /// The most bytes of a source and an `_id` together. An entry is thus as cheap to group as a small document.
    private static let keySizeMax: Int = 4 << 10
    private static let pageSize: Int = 32 << 10
    private static let idPath: FieldPath = FieldPath(["_id".utf8])

    private let fields: SeriesFields
    private let entryCountMax: Int
    private let memory: Int
    private var outline: SeriesOutline = SeriesOutline()
    /// Nil once the measurements cannot have a summary.
    private var level: Level? = Level(window: windows[0])
    private var idSizeMax: Int = 0
    private var key: ByteWriter = ByteWriter()
    /// The numbers of the present measurement, with their places in `outline.fields`.
    private var values: [(field: Int, number: Value)] = []

    /// - Parameters:
    ///   - rowCount: about how many measurements there are.
    ///   - memory: about the most bytes that it may hold.
    package init(_ fields: SeriesFields, rowCount: Int, memory: Int) {
        (self.fields, self.memory) = (fields, memory)
        entryCountMax = max(rowCount / Self.rowsPerEntry, 1)
    }

    /// Adds a stored document with its record key.
    package func add(record: ByteView) {
        guard level != nil else { return }
        let (document, recordKey): (ByteView, ByteView) = RecordKey.split(record)
        guard let (id, time, source) = read(document), id.count + source.count <= Self.keySizeMax,
            let entry = level?.entry(of: source, at: time, &key)
        else { return level = nil }
        key.removeAll()
        key.append(recordKey)
        if !OrderedKey.append(Self.idPath.value(in: document), to: &key) {
            key.append(OrderedKey.encode(Document(borrowing: document)["_id"] ?? .null))
        }
        if entry.rowCount == 0 || entry.origin.position.withView({ key.view.compare($0) < 0 }) {
            entry.origin = (key.array, id.array, recordKey.count)
        }
        (entry.rowCount, entry.first, entry.last) = (entry.rowCount + 1, min(entry.first, time), max(entry.last, time))
        (outline.first, outline.last, idSizeMax) = (min(outline.first, time), max(outline.last, time), max(idSizeMax, id.count))
        entry.extend(toFieldCount: outline.fields.count)
        for (field, number) in values { entry.numbers[field].add(number) }
        if entry.rowCount == 1 { keepLimits() }
    }

    /// Fills `values`; nil if the document has no `_id` or no time. Of fields with one name the first counts, as in a query.
    private func read(_ document: ByteView) -> (id: ByteView, time: Int64, source: ByteView)? {
        var (id, time, source): (ByteView?, Value?, ByteView?) = (nil, nil, nil)
        var (seen, expected): (UInt64, Int) = (0, 0)
        values.removeAll(keepingCapacity: true)
        for field in Document(borrowing: document) {
            let name: ByteView = field.nameBytes
            if fields.time.withView(name.equals) {
                time = time ?? field.value
            } else if fields.source?.withView(name.equals) == true {
                source = source ?? field.bytes
            } else {
                if id == nil, name.count == 3, name[0] == UInt8(ascii: "_"), name[1] == UInt8(ascii: "i"),
                    name[2] == UInt8(ascii: "d")
                {
                    id = field.bytes
                    continue
                }
                guard let place = place(of: name, expected: expected), seen >> UInt64(place) & 1 == 0 else { continue }
                (seen, expected) = (seen | 1 << UInt64(place), place + 1)
                switch field.type {
                case .int32, .int64, .double: values.append((place, field.value))
                case .null: break
                default: outline.fields[place].isNumeric = false
                }
            }
        }
        guard let id, case .date(let milliseconds) = time, milliseconds.magnitude < 1 << 60 else { return nil }
        return (id, milliseconds, source ?? .empty)
    }

    /// Measurements mostly have the same fields in the same order.
    private func place(of name: ByteView, expected: Int) -> Int? {
        if expected < outline.fields.count, outline.fields[expected].name.withView(name.equals) { return expected }
        if let known = outline.fields.firstIndex(where: { $0.name.withView(name.equals) }) { return known }
        guard outline.fields.count < Self.fieldCountMax, name.count <= 256 else {
            outline.isComplete = false
            return nil
        }
        outline.fields.append((name.array, true))
        return outline.fields.count - 1
    }

    private func keepLimits() {
        // The pages take as much again as the numbers, and so does the next level while it is made.
        let entrySize: Int = 320 + 2 * idSizeMax + outline.fields.count * (MemoryLayout<NumberSummary>.stride + NumberSummary.size)
        while let (count, keySize, window) = level.map({ ($0.entries.count, $0.keySize, $0.window) }),
            count > entryCountMax || count * entrySize + keySize > memory
        {
            level = Self.windows.drop { $0 != window }.dropFirst().first.map(merged)
        }
    }

    private func merged(into window: Int64) -> Level {
        var coarser: Level = Level(window: window)
        for entry in level?.entries ?? [] { entry.source.withView { coarser.entry(of: $0, at: entry.first, &key) }.merge(entry) }
        return coarser
    }

    /// The encoded outline, and the pages.
    package func finish() -> (outline: [UInt8], pages: [[UInt8]]) {
        var pages: [[UInt8]] = []
        guard let finest = level else { return (outline.bytes, pages) }
        let whole: Level = merged(into: 0)
        for level in 2 * whole.entries.count <= finest.entries.count ? [whole, finest] : [finest] {
            let start: Int = pages.count
            var page: ByteWriter = ByteWriter(capacity: 1024)
            for (number, entry) in level.entries.enumerated() {
                append(entry, to: &page)
                guard page.count >= Self.pageSize || number == level.entries.count - 1 else { continue }
                pages.append(page.array)
                page.removeAll()
            }
            outline.levels.append(SeriesOutline.Level(window: level.window, pages: start..<pages.count))
        }
        return (outline.bytes, pages)
    }

    private func append(_ entry: Entry, to page: inout ByteWriter) {
        key.removeAll()
        key.appendLittleEndian(Int32(0))
        key.append(entry.origin.id)
        key.append(BSONType.date.rawValue)
        key.append(fields.time)
        key.append(0)
        key.appendLittleEndian(entry.first)
        key.append(entry.source)
        key.append(0)
        key.putLittleEndian(Int32(key.count), at: 0)
        page.appendVarint(entry.rowCount)
        page.appendLittleEndian(entry.last)
        page.appendLengthPrefixed(key.view)
        entry.origin.position.withView { page.appendLengthPrefixed($0.prefix(entry.origin.recordKeySize)) }
        entry.extend(toFieldCount: outline.fields.count)
        for numbers in entry.numbers { numbers.append(to: &page) }
    }
}
