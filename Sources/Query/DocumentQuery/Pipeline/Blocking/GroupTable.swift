// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Environment

/// The groups of a `$group` that are in memory.
///
/// A table either gets documents, or the *partial groups* that other tables made of theirs. Adding a document to an existing
/// group allocates nothing if its key and its sums are plain fields.
final class GroupTable {
    /// How to feed one accumulator.
    private final class Column {
        let definition: AccumulatorDefinition
        let argument: ExpressionNode
        let isSum: Bool
        let retention: Retention?

        init(_ definition: AccumulatorDefinition, isPositioned: Bool) {
            self.definition = definition
            argument = definition.argument
            let sample: (any Accumulator)? = try? definition.make(.null)
            isSum = sample is SumAccumulator
            retention = isPositioned ? sample?.retention : nil
        }
    }

    /// For a sum or an average: the field or the number to add, if it can be read in place.
    private enum Summand {
        case field(BorrowedPath)
        case constant(Int32)
        case other

        init(_ column: Column) {
            self = .other
            guard column.isSum else { return }
            if let path = column.argument.plainPath { self = .field(path.borrowed) }
            if case .int32(let number) = column.argument.constant { self = .constant(number) }
        }
    }

    private static let idPath: FieldPath = FieldPath(["_id".utf8])

    /// Owns the paths.
    private let stage: GroupStage
    private let collator: (any Collator)?
    private let columns: [Column]
    private let valueKeys: PositionedAccumulator.Keys
    private let summands: [Summand]
    private let keyPaths: [BorrowedPath]
    private let keyBins: [DateBins?]
    /// The encoded key of all documents, if that is null or a number, as for a total.
    private let constantKey: [UInt8]?
    private let idPath: BorrowedPath
    /// Whether the documents come from a collection in any order, and count as if they came in natural order.
    private let isPositioned: Bool
    /// Random, so that no choice of keys makes the hash table slow.
    private let seed: UInt64

    /// For each group, bytes that are equal if the keys are.
    private var records: RecordBuffer = RecordBuffer()
    private var keys: [Value] = []
    /// The record key and encoded `_id` of each group's first document, if `isPositioned`.
    private var positions: [[UInt8]] = []
    /// Those of one group are together.
    private var accumulators: [any Accumulator] = []
    /// The same, for adding to sums without counting references.
    private var sums: [Unmanaged<SumAccumulator>?] = []
    /// Open addressing: the high half of a hash, and the number of a group plus one.
    private var slots: [UInt64] = Array(repeating: 0, count: 16)
    private var valueBytes: Int = 0
    /// How many groups `removeAll` has removed.
    private var removedCount: Int = 0

    private var key: ByteWriter = ByteWriter(capacity: 64)
    private var position: ByteWriter = ByteWriter(capacity: 32)
    private var scratch: [UInt8] = []
    /// After an `add` was stopped: its group's key, and the first accumulator that lacks its document.
    private var stopped: (key: Value, column: Int)?

    init(_ stage: GroupStage, isPositioned: Bool) {
        self.stage = stage
        collator = stage.context.collator
        self.isPositioned = isPositioned
        columns = stage.fields.definitions.map { Column($0, isPositioned: isPositioned) }
        valueKeys = PositionedAccumulator.Keys(collator)
        summands = columns.map(Summand.init)
        keyPaths = stage.keyPaths.map(\.borrowed)
        keyBins = stage.keyBins.contains { $0 != nil } ? stage.keyBins : []
        idPath = Self.idPath.borrowed
        constantKey = stage.key.constant.flatMap { $0.isNumber || $0.type == .null ? OrderedKey.encode($0) : nil }
        seed = stage.context.randomBits()
    }

    var count: Int { keys.count }
    /// An estimate of the bytes held.
    var size: Int { records.size + slots.count * 8 + valueBytes }

    func removeAll() {
        removedCount += count
        records = RecordBuffer()
        (keys, positions, accumulators, sums, valueBytes) = ([], [], [], [], 0)
        slots = Array(repeating: 0, count: 16)
    }

    /// Keeps nothing of the document's bytes, which may be borrowed.
    ///
    /// If `Work` stops it, call it again with the same document.
    ///
    /// - Parameter stored: the document that it was made of, whose `_id` and record key give its position.
    func add(_ owned: Document, placedAs stored: ByteView = .empty, recordKey: ByteView = .empty) throws {
        defer { extendLifetime(owned) }
        let document: Document = Document(borrowing: owned.bytes)
        if columns.count > 16 { try charge(columns.count * (4 + document.size / 64)) }
        // The key is not computed again, since it may be random.
        let value: Value? = try stopped?.key ?? encodeKey(of: document)
        encodePosition(of: stored, recordKey: recordKey)
        let group: Int = try find { try value ?? stage.keyValue(in: document) }
        var index: Int = stopped?.column ?? 0
        do {
            while index < columns.count {
                let place: Int = group * columns.count + index
                let growth: Int =
                    add(summands[index], of: document.bytes, at: place)
                    ? 0 : try add(document, to: accumulators[place], columns[index])
                index += 1
                // The caller counts the table only between documents.
                if growth > 1024 { try allocate(growth) }
            }
        } catch {
            stopped = (keys[group], index)
            throw error
        }
        stopped = nil
    }

    @inline(__always)
    private func encodePosition(of stored: ByteView, recordKey: ByteView) {
        position.removeAll()
        if !recordKey.isEmpty { position.append(recordKey) }
        if isPositioned, !OrderedKey.append(idPath.value(in: stored), to: &position) {
            position.append(OrderedKey.encode(Document(borrowing: stored)["_id"] ?? .null))
        }
    }

    /// Adds all measurements of an entry, with one input for each accumulator. If `Work` stops it, the table is of no more use.
    func add(_ entry: SummaryEntry, inputs: [SeriesReport.Input<Int>]) throws {
        let sample: Document = Document(borrowing: entry.sample)
        let value: Value? = try encodeKey(of: sample)
        encodePosition(of: entry.sample, recordKey: entry.recordKey)
        let start: Int = try find { try value ?? stage.keyValue(in: sample) } * columns.count
        for index in inputs.indices {
            switch inputs[index] {
            case .nothing: break
            case .constant(let number):
                sums[start + index]?.takeUnretainedValue().summation.add(Summation(repeating: number, count: entry.rowCount))
            case .sum(let field): sums[start + index]?.takeUnretainedValue().summation.add(entry.summation(of: field))
            case .extremes(let field):
                let (least, greatest): (Value?, Value?) = entry.extremes(of: field)
                try accumulators[start + index].add(least)
                try accumulators[start + index].add(greatest)
            case .sample, .times:
                _ = try add(sample, to: accumulators[start + index], columns[index])
                if case .times = inputs[index] { try accumulators[start + index].add(.date(entry.last)) }
            }
        }
    }

    /// False, with nothing added, if the value must be computed.
    @inline(__always)
    private func add(_ summand: Summand, of document: ByteView, at place: Int) -> Bool {
        let number: BorrowedValue
        switch summand {
        case .field(let path): number = path.value(in: document)
        case .constant(let constant): number = .int32(constant)
        case .other: return false
        }
        return sums[place]?._withUnsafeGuaranteedRef { $0.summation.add(borrowed: number) } ?? false
    }

    /// Returns by how many bytes the accumulator has grown.
    @inline(never)
    private func add(_ document: Document, to accumulator: any Accumulator, _ column: Column) throws -> Int {
        func argument() throws -> Value? {
            let value: Value? = try column.argument.finalValue(in: document)
            if collator != nil { try charge(ordering: ValueLimits.shallowSize(of: value), collator: collator) }
            return value
        }
        let before: Int = accumulator.size
        // Also after a stop, since some accumulators keep what they had added.
        defer { valueBytes += accumulator.size - before }
        if column.retention == nil {
            try accumulator.add(argument())
        } else {
            try unsafeDowncast(accumulator, to: PositionedAccumulator.self).add(argument(), at: position.view)
        }
        return accumulator.size - before
    }

    /// Adds the result of another table's `partial`.
    ///
    /// Unless the table is positioned, partials must come in the order of their input. `Work` stops it only before any
    /// change, or, for accumulators that shards do not run, at the deadline.
    func merge(_ partial: Document) throws {
        defer { extendLifetime(partial) }
        var fields: Document.Iterator = Document(borrowing: partial.bytes).makeIterator()
        guard let value = fields.next()?.value, let first = fields.next(), first.type == .binary else {
            throw DocumentError.malformedPartial
        }
        if collator != nil { try charge(ordering: partial.size, collator: collator) }
        key.removeAll()
        try append(value)
        position.removeAll()
        position.append(first.payload.dropFirst(5))
        let group: Int = try find { value }
        for accumulator in accumulators[group * columns.count..<(group + 1) * columns.count] {
            guard let state = fields.next()?.elements else { throw DocumentError.malformedPartial }
            if state.isEmpty { continue }
            valueBytes -= accumulator.size
            try accumulator.merge(encoded: state)
            valueBytes += accumulator.size
        }
    }

    /// A group's key, its position and the states of its accumulators, as fields without names.
    func partial(_ group: Int) throws -> Document {
        var builder: DocumentBuilder = beginPartial(group)
        for accumulator in accumulators(of: group) { try accumulator.appendState(to: &builder) }
        return builder.finish()
    }

    /// The same in small partials, so that merging a large group needs little memory beside the group itself.
    func forEachPiece(of group: Int, _ body: (Document) throws -> Void) throws {
        // The key is repeated in each piece.
        let sizeMax: Int = max(min(stage.context.memoryMax / 16, 64 << 10), 4 * keyBytes(group).count, 64 * columns.count)
        var states: [[Value]] = Array(repeating: [], count: columns.count)
        var size: Int = 0
        for (column, accumulator) in accumulators(of: group).enumerated() {
            let state: [Value] = try accumulator.state()
            // A state is a short tuple, or a list of values or of pairs.
            let step: Int = accumulator.size == 0 ? max(state.count, 1) : 2
            for start in stride(from: 0, to: state.count, by: step) {
                if size > sizeMax {
                    try body(partial(group, states: states))
                    (states, size) = (Array(repeating: [], count: columns.count), 0)
                }
                for value in state[start..<min(start + step, state.count)] {
                    states[column].append(value)
                    size += try ValueLimits.size(of: value)
                }
            }
        }
        try body(partial(group, states: states))
    }

    private func partial(_ group: Int, states: [[Value]]) -> Document {
        var builder: DocumentBuilder = beginPartial(group)
        for state in states { builder.append("", .array(state)) }
        return builder.finish()
    }

    private func beginPartial(_ group: Int) -> DocumentBuilder {
        var builder: DocumentBuilder = DocumentBuilder()
        builder.append("", keys[group])
        firstPosition(of: group).withView { builder.append("", binary: $0) }
        return builder
    }

    /// Bytes that sort as the first documents of the groups do, also of those that were removed.
    private func firstPosition(of group: Int) -> [UInt8] {
        isPositioned ? positions[group] : withUnsafeBytes(of: (removedCount + group).bigEndian) { Array($0) }
    }

    /// The position in a `partial`.
    static func position(in partial: Document) throws -> [UInt8] {
        guard case .binary(_, let position)? = partial.dropFirst().first(where: { _ in true })?.value else {
            throw DocumentError.malformedPartial
        }
        return position
    }

    private func accumulators(of group: Int) -> ArraySlice<any Accumulator> {
        accumulators[group * columns.count..<(group + 1) * columns.count]
    }

    /// The fields of a group's result, with `key` as its `_id` if that is given.
    func result(_ group: Int, key: Value? = nil) throws -> DocumentBuilder {
        try stage.fields.document(key: key ?? keys[group], accumulators: accumulators(of: group))
    }

    func keyBytes(_ group: Int) -> ByteView { records.key(group) }

    /// The groups in the order of their first documents.
    var inInputOrder: [Int] {
        get throws {
            var groups: [Int] = Array(keys.indices)
            if isPositioned {
                try groups.interruptibleSort { a, b in positions[a].withView { positions[b].withView($0.compare) } < 0 }
            }
            return groups
        }
    }

    var inKeyOrder: [Int] {
        get throws {
            var groups: [Int] = Array(keys.indices)
            try groups.interruptibleSort { records.key($0).compare(records.key($1)) < 0 }
            return groups
        }
    }

    /// Fills `key`, and returns the key's value if it had to be computed for that.
    @inline(__always)
    private func encodeKey(of document: Document) throws -> Value? {
        key.removeAll()
        if let constantKey {
            key.append(constantKey)
            return nil
        }
        guard !keyPaths.isEmpty else {
            let value: Value = try stage.key.finalValue(in: document) ?? .null
            try append(value)
            return value
        }
        for index in keyPaths.indices {
            if index >= 4 { try chargeKeyPart(of: document) }
            var part: BorrowedValue = keyPaths[index].value(in: document.bytes)
            if !keyBins.isEmpty, let start = keyBins[index]?.start(of: part) { part = start }
            switch part {
            case .missing where keyPaths.count > 1: break
            case .string where collator != nil: break
            default: if OrderedKey.append(part, to: &key) { continue }
            }
            // In a key of several fields, a missing one differs from null.
            if let value = try stage.keyParts[index].finalValue(in: document) ?? (keyPaths.count > 1 ? nil : .null) {
                try append(value)
            } else {
                key.append(0)
            }
        }
        return nil
    }

    /// A key may name a large field many times.
    private func chargeKeyPart(of document: Document) throws {
        try charge(document: document)
        try ValueLimits.checkTotalSize(key.count)
        if key.count > Work.held { try allocate(key.count) }
    }

    private func append(_ value: Value) throws {
        scratch.removeAll(keepingCapacity: true)
        try OrderedKey.meteredAppend(value, collator: collator, to: &scratch)
        key.append(scratch)
    }

    /// The group of `key`, made if it is new.
    ///
    /// Of equal keys such as 1 and 1.0, it keeps the one with the least `position`.
    @inline(__always)
    private func find(_ value: () throws -> Value) throws -> Int {
        let tag: UInt64 = Checksum.xxh3(key.view, seed: seed) >> 32
        var slot: Int = Int(tag) & (slots.count - 1)
        while slots[slot] != 0 {
            let group: Int = Int(slots[slot] & 0xFFFF_FFFF) - 1
            if slots[slot] >> 32 == tag, records.key(group).equals(key.view) {
                if isPositioned, positions[group].withView({ position.view.compare($0) < 0 }) {
                    (keys[group], positions[group]) = (try value().detached, position.array)
                }
                return group
            }
            slot = (slot + 1) & (slots.count - 1)
        }
        try addGroup(value().detached)
        slots[slot] = tag << 32 | UInt64(count)
        if count * 2 > slots.count { grow() }
        return count - 1
    }

    private func addGroup(_ value: Value) throws {
        let valueSize: Int = try ValueLimits.size(of: value)
        try charge(16 * columns.count + valueSize / 16 + (count * 2 >= slots.count ? slots.count : 0))
        if columns.count > 16 { try allocate(160 * columns.count) }
        // Drops those of an attempt that was stopped.
        accumulators.removeLast(accumulators.count - count * columns.count)
        for column in columns {
            accumulators.append(try column.retention.map { PositionedAccumulator($0, valueKeys) } ?? column.definition.make(value))
        }
        for (column, accumulator) in zip(columns, accumulators(of: count)) {
            sums.append(column.isSum ? .passUnretained(unsafeDowncast(accumulator, to: SumAccumulator.self)) : nil)
        }
        records.append(key: key.view, value: .empty)
        keys.append(value)
        if isPositioned { positions.append(position.array) }
        // The arrays may be twice as large as their content.
        valueBytes += 2 * valueSize + (isPositioned ? 64 + position.count : 0) + 160 * columns.count
    }

    private func grow() {
        var larger: [UInt64] = Array(repeating: 0, count: slots.count * 2)
        for entry in slots where entry != 0 {
            var slot: Int = Int(entry >> 32) & (larger.count - 1)
            while larger[slot] != 0 { slot = (slot + 1) & (larger.count - 1) }
            larger[slot] = entry
        }
        slots = larger
    }
}

extension DocumentError {
    static var malformedPartial: DocumentError { DocumentError(.internalError, "a partial result of $group is malformed") }
}

extension ExpressionNode {
    /// The path, if the expression is nothing but a field of the document.
    var plainPath: FieldPath? { if case .field(let path?) = self { path.fields } else { nil } }
}
