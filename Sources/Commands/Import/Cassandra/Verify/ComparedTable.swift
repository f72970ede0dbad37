// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQL
internal import CQLProtocol
internal import Model
internal import ToolSupport

/// The statements that read a table on both sides, and the comparison of their rows.
///
/// A row is a run of cells as the protocol sends them: the primary key, and then each value with its write time and TTL.
struct ComparedTable: Sendable {
    /// A row's primary key. The partition key alone stands for the static columns, if the table has clustering columns.
    typealias RowKey = [[UInt8]]
    /// A row, and how it differs.
    typealias Difference = (key: RowKey, text: String)

    let name: TableName
    let cellCount: Int
    /// The columns whose write times and TTLs the source cannot tell.
    let untimedColumns: [String]
    let comparesWriteTimes: Bool
    let keys: [ClusterCatalog.Column]
    let partitionKeyCount: Int
    let columns: [(column: ClusterCatalog.Column, hasTimes: Bool)]
    private let select: String

    /// Takes the columns that both sides define alike; nil if the primary keys differ.
    init?(_ name: TableName, _ source: ClusterCatalog, _ target: ClusterCatalog, comparesWriteTimes: Bool) {
        guard let originals = source.tables[name], let copies = target.tables[name] else { return nil }
        let shared = copies.filter { copy in originals.contains { $0.name == copy.name && $0.definition == copy.definition } }
        let keys = shared.filter(\.isKey)
        guard !keys.isEmpty, [originals, copies].allSatisfy({ $0.count(where: \.isKey) == keys.count }) else { return nil }
        // Before 5.0, Cassandra has no times for values of several cells.
        let untimed = shared.filter { column in
            guard !column.isKey else { return false }
            return column.hasElements
                ? source.majorVersion < 5 : column.type.isCollection && source.hasTimesOfFrozenCollections == false
        }.map(\.name)
        self.name = name
        self.keys = keys
        self.comparesWriteTimes = comparesWriteTimes
        untimedColumns = untimed
        partitionKeyCount = keys.count { $0.kind == .partitionKey }
        columns = shared.map { ($0, !$0.isKey && $0.type != .counter && !untimed.contains($0.name)) }
        let selectors = columns.flatMap { column, hasTimes in
            let quoted = CQLIdentifier.quoted(column.name)
            return hasTimes ? [quoted, "writetime(\(quoted))", "ttl(\(quoted))"] : [quoted]
        }
        cellCount = selectors.count
        select = "SELECT \(selectors.joined(separator: ", ")) FROM \(name.cql)"
    }

    var hasStatics: Bool { columns.contains { $0.column.kind == .static } }
    var hasCounters: Bool { columns.contains { $0.column.type == .counter } }
    /// Whether conditional writes, which need `--ignore-write-times`, may carry a difference to other rows of its partition.
    var spreadsDifferences: Bool { !comparesWriteTimes && !hasCounters && keys.count > partitionKeyCount }

    func partitionKey(of key: RowKey) -> RowKey { Array(key.prefix(partitionKeyCount)) }

    func statement(forPartition key: RowKey) -> String { "\(select) WHERE \(condition(for: key))" }

    func statement(for range: ClosedRange<Int64>) -> String { "\(select) WHERE \(condition(for: range))" }

    func statement(for key: RowKey) -> String { "\(select) WHERE \(condition(for: key)) LIMIT 1" }

    func condition(for range: ClosedRange<Int64>) -> String {
        let token = "token(\(keys.prefix(partitionKeyCount).map { CQLIdentifier.quoted($0.name) }.joined(separator: ", ")))"
        return "\(token) >= \(range.lowerBound) AND \(token) <= \(range.upperBound)"
    }

    /// It has a marker for each value of the key.
    func condition(for key: RowKey) -> String {
        keys.prefix(key.count).map { "\(CQLIdentifier.quoted($0.name)) = ?" }.joined(separator: " AND ")
    }

    /// Each key once, and those of their static columns, which a scan does not compare beside a missing row.
    func withStaticKeys(_ rows: [RowKey]) -> [RowKey] {
        var seen: Set<RowKey> = []
        return rows.flatMap { hasStatics ? [partitionKey(of: $0), $0] : [$0] }.filter { seen.insert($0).inserted }
    }

    func isValid(_ key: RowKey) -> Bool {
        (partitionKeyCount...keys.count).contains(key.count) && zip(keys, key).allSatisfy { $1.withView($0.type.validate) == nil }
    }

    func key(of row: ByteView, isStatic: Bool = false) -> RowKey {
        var cells = ElementReader(tuple: row)
        return (0..<(isStatic ? partitionKeyCount : keys.count)).compactMap { _ in cells.nextField()?.array }
    }

    func isStatic(_ key: RowKey) -> Bool { key.count == partitionKeyCount && key.count < keys.count }

    /// Whether a page has a row whose regular columns are all null; false if the table has none.
    func hasRowWithoutValues(_ page: ByteView) -> Bool {
        guard columns.contains(where: { $0.column.kind == .regular }) else { return false }
        var cells = ElementReader(tuple: page)
        while !cells.isAtEnd {
            var hasOnlyKey = true
            for (column, hasTimes) in columns {
                // A null in the key marks a partition that has only static values.
                if cells.nextField() == nil ? column.isKey : column.kind == .regular { hasOnlyKey = false }
                if hasTimes { _ = (cells.nextField(), cells.nextField()) }
            }
            if hasOnlyKey { return true }
        }
        return false
    }

    /// The latest write time in a page, among those up to `limit`.
    func latestWrite(in page: ByteView, upTo limit: Int64) -> Int64? {
        var latest: Int64?
        func note(_ time: ByteView?) {
            if let time = time.flatMap({ Int64(cql: $0) }), time <= limit { latest = max(latest ?? time, time) }
        }
        var cells = ElementReader(tuple: page)
        while !cells.isAtEnd {
            for (column, hasTimes) in columns {
                _ = cells.nextField()
                guard hasTimes, let times = (cells.nextField(), cells.nextField()).0 else { continue }
                guard column.hasElements else {
                    note(times)
                    continue
                }
                var elements = ElementReader(tuple: times.dropFirst(min(4, times.count)))
                while !elements.isAtEnd { note(elements.nextField()) }
            }
        }
        return latest
    }

    /// The key as Tholos stores it, with its sets and maps in order.
    func sorted(_ key: RowKey) -> RowKey { zip(keys, key).map { column, value in column.type.sorted(value) } }

    /// The key as a WHERE clause has it.
    func text(of key: RowKey) -> String {
        zip(keys, key).map { column, value in
            let plain = value.withView(column.type.literal)
            let literal = plain == "null" ? "blobas\(column.type)(0x)" : plain
            return "\(CQLIdentifier.quotedIfNeeded(column.name)) = \(literal.prefix(200))\(literal.count > 200 ? "…" : "")"
        }.joined(separator: " AND ")
    }

    /// Negative if a scan returns `first` before `second`, and 0 if they have the same primary key.
    ///
    /// - Parameter sortsKeys: whether keys are the same if only the order of their sets and maps differs.
    func order(_ first: ByteView, _ second: ByteView, sortsKeys: Bool = false) -> Int {
        var firstCells = ElementReader(tuple: first)
        var secondCells = ElementReader(tuple: second)
        for column in keys {
            let pair = (firstCells.nextField(), secondCells.nextField())
            if Self.areEqual(pair.0, pair.1) { continue }
            guard let left = pair.0, let right = pair.1 else { return pair.0 == nil ? -1 : 1 }
            if sortsKeys, let sorter = column.type.sorter, sorter(left) == sorter(right) { continue }
            if column.kind == .partitionKey {
                return partition(of: first).lexicographicallyPrecedes(partition(of: second)) ? -1 : 1
            }
            // An empty value comes first in both directions.
            if left.isEmpty || right.isEmpty { return left.count - right.count }
            let order = column.type.compare(left, right)
            if order != 0 { return column.isDescending ? -order : order }
        }
        return 0
    }

    /// Bytes that sort as partitions do. The token is computed here, since equal rows never need it.
    private func partition(of row: ByteView) -> [UInt8] {
        var serialized = ByteWriter()
        var cells = ElementReader(tuple: row)
        for _ in 0..<partitionKeyCount {
            guard let part = cells.nextField(), part.count <= UInt16.max else { break }
            if partitionKeyCount == 1 { serialized.append(part) } else { Key.appendCompositePart(part, to: &serialized) }
        }
        var ordered = ByteWriter()
        Key.appendPartition(serialized.view, to: &ordered)
        return ordered.array
    }

    /// Names what differs in either the static columns of two rows, or in the others.
    ///
    /// `drift` is by how many seconds the source's TTL may exceed the target's for the same expiry.
    func differences(_ original: ByteView, _ copy: ByteView, inStatics: Bool, drift: ClosedRange<Int>) -> [String] {
        var originals = ElementReader(tuple: original)
        var copies = ElementReader(tuple: copy)
        var found: [String] = []
        for (column, hasTimes) in columns {
            let values = (originals.nextField(), copies.nextField())
            let times = hasTimes ? (originals.nextField(), copies.nextField()) : (nil, nil)
            let lifetimes = hasTimes ? (originals.nextField(), copies.nextField()) : (nil, nil)
            guard (column.kind == .static) == inStatics else { continue }
            var agree = (times: true, expiry: true)
            if Self.areEqual(values.0, values.1) {
                guard values.0 != nil else { continue }
                agree = (Self.areEqual(times.0, times.1), Self.expireTogether(lifetimes.0, lifetimes.1, drift))
            } else if column.mayChangeWhenStored, values.0 != nil, values.1 != nil,
                let first = column.cells(of: values.0?.array, hasTimes ? (times.0?.array, lifetimes.0?.array) : nil),
                let second = column.cells(of: values.1?.array, hasTimes ? (times.1?.array, lifetimes.1?.array) : nil),
                first.map(\.content) == second.map(\.content)
            {
                agree = (first.map(\.time) == second.map(\.time), zip(first, second).allSatisfy { $0.expires(with: $1, drift) })
            } else {
                found.append("the value of \(column.name)")
            }
            if comparesWriteTimes, !agree.times { found.append("the write time of \(column.name)") }
            if !agree.expiry { found.append("the expiry of \(column.name)") }
        }
        return found
    }

    private static func areEqual(_ first: ByteView?, _ second: ByteView?) -> Bool {
        guard let first, let second else { return first == nil && second == nil }
        return first.equals(second)
    }

    /// Each is a TTL, or for a value of several cells a list of them.
    private static func expireTogether(_ first: ByteView?, _ second: ByteView?, _ drift: ClosedRange<Int>) -> Bool {
        guard let first, let second, first.count == second.count, first.count >= 4 else { return areEqual(first, second) }
        if first.count == 4 {
            return drift.contains(Int(first.loadBigEndian(0, as: Int32.self)) - Int(second.loadBigEndian(0, as: Int32.self)))
        }
        var firsts = ElementReader(tuple: first.dropFirst(4))
        var seconds = ElementReader(tuple: second.dropFirst(4))
        while !firsts.isAtEnd {
            let element = firsts.nextField()
            guard element?.count ?? 4 == 4, expireTogether(element, seconds.nextField(), drift) else { return false }
        }
        return true
    }
}
