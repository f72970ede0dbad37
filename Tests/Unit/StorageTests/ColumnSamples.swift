// SPDX-License-Identifier: Apache-2.0

import BSON
import Bytes
import Model

/// A table and its entries from a seed. Each column keeps a pattern, so that each encoding is met.
struct ColumnSamples {
    private static let types: [CQLType] = [
        .ascii, .bigint, .blob, .boolean, .date, .decimal, .double, .duration, .float, .inet, .int, .smallint, .text, .time,
        .timestamp, .timeuuid, .tinyint, .uuid, .varint, .list(.int, frozen: true), .list(.double, frozen: false),
        .set(.text, frozen: false), .map(.text, .bigint, frozen: false),
    ]
    private static let extremes: [Double] = [
        .nan, .signalingNaN, .infinity, -.infinity, -0.0, .leastNonzeroMagnitude, 1e300, 0.1 + 0.2,
    ]
    private static let moment: Int64 = 1_750_000_000_000_000

    let table: TableSchema
    private var random: SeededNumbers
    private let seed: UInt64
    /// One in so many values breaks its pattern; 0 for none.
    private let oddness: Int
    private var number = 0

    init(seed: UInt64, isCollection: Bool, oddness: Int) {
        var random = SeededNumbers(seed: seed)
        func scalar() -> CQLType { Self.types[Int.random(in: 0..<19, using: &random)] }
        var columns = [ColumnSchema(id: 1, name: "id", type: isCollection ? .blob : scalar(), kind: .partitionKey)]
        if isCollection {
            columns.append(ColumnSchema(id: 3, name: "doc", type: .blob, kind: .regular))
        } else {
            let clustering: CQLType = [.int, .timestamp, .text, .double][Int(seed % 4)]
            columns.append(ColumnSchema(id: 2, name: "c", type: clustering, kind: .clustering, isDescending: seed % 3 == 0))
            columns.append(ColumnSchema(id: 3, name: "s", type: scalar(), kind: .static))
            for (index, type) in Self.types.shuffled(using: &random).prefix(1 + Int(seed % 23)).enumerated() {
                columns.append(
                    ColumnSchema(id: UInt32(4 + index * (1 + Int(seed % 7))), name: "v\(index)", type: type, kind: .regular)
                )
            }
        }
        table = TableSchema(
            id: UUID(high: 1, low: seed),
            keyspace: "demo",
            name: "samples",
            columns: columns,
            nextColumnID: 200,
            indexes: isCollection ? [] : [IndexSchema(id: 1, name: "by_s", column: 2, part: .whole, implementation: "sai")],
            nextIndexID: 2,
            collection: isCollection ? [7] : nil
        )
        (self.random, self.seed, self.oddness) = (random, seed, oddness)
    }

    /// About so many, in key order.
    mutating func entries(_ count: Int) -> [TestEntry] {
        var entries: [[UInt8]: [UInt8]] = [:]
        while number < count {
            number += 1
            var writer = ByteWriter()
            let id = table.collection == nil ? value(table.partitionKey[0].type, pattern: 1) : documentKey()
            id.withView { Key.appendPartition($0, to: &writer) }
            let partition = writer.array
            if isOdd() {
                writer.removeAll()
                EntryHeader.appendPartitionDeletion(Deletion(timestamp: Self.moment, localTime: 9), to: &writer)
                entries[partition + [Key.partitionDeletion]] = writer.array
            }
            guard let clustering = table.clustering.first else {
                entries[partition + [Key.clustered, Key.endRow]] = row(table.regulars)
                continue
            }
            if isOdd() { entries[partition + [Key.staticRow]] = row(table.statics) }
            for _ in 0...below(seed % 2 == 0 ? 2 : 90) {
                number += 1
                writer.removeAll()
                value(clustering.type, pattern: 1, isKey: true).withView {
                    Key.appendComponent($0, type: clustering.type, descending: clustering.isDescending, to: &writer)
                }
                let prefix = partition + [Key.clustered] + writer.array
                entries[prefix + [Key.endRow]] = row(table.regulars)
                guard isOdd() else { continue }
                let deletion = Deletion(timestamp: Self.moment - 1, localTime: 8)
                entries[prefix + [Key.endBefore]] = TestEntries.markerValue(nil, deletion)
                entries[prefix + [Key.endAfter]] = TestEntries.markerValue(deletion, nil)
            }
        }
        return entries.sorted { $0.key.lexicographicallyPrecedes($1.key) }.map { TestEntry(key: $0.key, value: $0.value) }
    }

    private mutating func below(_ limit: Int) -> Int { Int(random.next() % UInt64(limit)) }

    private mutating func isOdd() -> Bool { oddness > 0 && below(oddness) == 0 }

    private mutating func row(_ columns: [ColumnSchema]) -> [UInt8] {
        let timestamp = Self.moment + Int64(number * 70 + below(9))
        let ttl: UInt32 = seed % 5 == 0 || isOdd() ? 3600 : 0
        let expiry: Int64 = ttl == 0 ? 0 : timestamp / 1_000_000 + 3600
        var writer = ByteWriter()
        RowEncoder.begin(
            liveness: Liveness(timestamp: timestamp, ttl: ttl, expiry: expiry),
            deletion: isOdd() ? Deletion(timestamp: timestamp - 1, localTime: 7) : nil,
            to: &writer
        )
        for column in columns.sorted(by: { $0.id < $1.id }) where !isOdd() {
            let element: CQLType? =
                switch column.type {
                case .list(let type, frozen: false), .set(let type, frozen: false), .map(_, let type, frozen: false): type
                default: nil
                }
            for index in 0..<(element == nil ? 1 : below(4)) {
                let isDead = isOdd()
                let bytes = table.collection == nil ? value(element ?? column.type, pattern: Int(column.id)) : document().array
                var flags: Cell.Flags = isDead ? .tombstone : ttl > 0 ? .expiring : []
                if element != nil { flags.insert(.path) }
                let written = isOdd() ? timestamp + Int64(below(1 << 40)) : timestamp
                (element == nil ? [] : Array("key \(index)".utf8)).withView { path in
                    (isDead ? [] : bytes).withView { value in
                        let cell = Cell(
                            column: column.id,
                            flags: flags,
                            timestamp: written,
                            ttl: isDead ? 0 : ttl,
                            localTime: isDead ? 7 : expiry,
                            path: path,
                            value: value
                        )
                        RowEncoder.append(cell, base: timestamp, to: &writer)
                    }
                }
            }
        }
        return writer.array
    }

    private mutating func integer(_ pattern: Int) -> Int64 {
        if isOdd() { return [.min, .max, -1, 0, Int64(bitPattern: random.next())][below(5)] }
        switch pattern % 6 {
        case 0: return 42
        case 1: return Int64(number)
        case 2: return Int64(below(200) - 100)
        case 3: return Self.moment / 1000 + Int64(number + below(2)) * 60_000
        case 4: return [3, 1 << 50, -77_777][below(3)]
        default: return Int64(bitPattern: random.next()) >> below(64)
        }
    }

    private mutating func double(_ pattern: Int) -> Double {
        isOdd() ? Self.extremes[below(Self.extremes.count)] : Double(integer(pattern)) / [1, 10, 100, 3][pattern % 4]
    }

    private mutating func text(_ pattern: Int, isKey: Bool = false) -> String {
        guard isOdd() else { return "reading \(integer(pattern))" }
        return String(repeating: ["\0", "é", "x"][below(3)], count: isKey || below(40) > 0 ? below(300) : below(300_000))
    }

    /// The codec does not check a value, so the types without a fixed size are all texts.
    private mutating func value(_ type: CQLType, pattern: Int, isKey: Bool = false) -> [UInt8] {
        func bytes(_ number: some FixedWidthInteger) -> [UInt8] { withUnsafeBytes(of: number.bigEndian, Array.init) }
        if pattern != 1, isOdd() { return [] }
        switch type {
        case .boolean, .tinyint: return bytes(Int8(truncatingIfNeeded: integer(pattern)))
        case .smallint: return bytes(Int16(truncatingIfNeeded: integer(pattern)))
        case .int, .date: return bytes(Int32(truncatingIfNeeded: integer(pattern)))
        case .inet: return Array((bytes(integer(pattern)) + bytes(integer(pattern))).suffix(isOdd() ? 16 : 4))
        case .bigint, .time, .timestamp: return bytes(integer(pattern))
        case .float: return bytes(Float(double(pattern)).bitPattern)
        case .double: return bytes(double(pattern).bitPattern)
        case .uuid, .timeuuid: return bytes(integer(pattern)) + bytes(integer(pattern + 5))
        default: return Array(("t" + text(pattern, isKey: isKey || pattern == 1)).utf8)
        }
    }

    private mutating func documentKey() -> [UInt8] {
        var key: [UInt8] = []
        OrderedKey.append(documentID(), to: &key)
        return key
    }

    private func documentID() -> Value {
        [.int64(Int64(number)), .string("id \(number)"), .objectID(ObjectID(seconds: 1_750_000_000, rest: UInt64(number)))][
            Int(seed % 3)
        ]
    }

    private mutating func document(depth: Int = 0) -> Document {
        var fields: [(String, Value)] = depth == 0 ? [("_id", documentID())] : []
        for index in 0..<(depth == 0 ? 4 + Int(seed % 11) : 3) where !isOdd() {
            let pattern = index + Int(seed % 50)
            let value: Value
            switch (isOdd() ? below(14) : pattern) % (depth < 2 || isOdd() && depth < 20 ? 14 : 12) {
            case 0: value = .int32(Int32(truncatingIfNeeded: integer(index)))
            case 1: value = .int64(integer(index))
            case 2, 3: value = .double(double(index))
            case 4, 5: value = .string(text(index))
            case 6: value = .date(integer(3))
            case 7: value = .bool(below(2) == 0)
            case 8: value = [.null, .undefined, .minKey, .maxKey, .regex(pattern: "a+", options: "i"), .code("f()")][below(6)]
            case 9: value = .binary(subtype: 4, self.value(.uuid, pattern: index))
            case 10: value = .timestamp(seconds: UInt32(number), increment: 1)
            case 11: value = .array((0..<below(5)).map { _ in .double(double(index)) })
            case 12: value = .document(document(depth: depth + 1))
            default: value = .array([.document(document(depth: depth + 1)), .null])
            }
            fields.append((isOdd() ? "named by \(number)" : "field \(index)", value))
        }
        return Document(fields)
    }
}
