// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Model

/// The keys and tokens that restrictions name, with the values of a request.
extension Restrictions {
    /// Appends the ending of the one row that is named (`namesOneRow`).
    func appendEnding(
        _ bindings: borrowing Bindings,
        to writer: inout ByteWriter
    ) throws(CQLError) {
        var size = 0
        for choice in clustering {
            guard case .one(let expressions) = choice.choice else { continue }
            for (expression, column) in zip(expressions, choice.columns) {
                let value = try expression.evaluate(bindings)
                if value.isUnset { throw .invalid("Invalid unset value for column \(column.name)") }
                try value.withView { (view) throws(CQLError) in
                    guard let view else {
                        throw .invalid("Invalid null value in condition for column \(column.name)")
                    }
                    size += view.count
                    try column.type.charge(for: view)
                    ClusteringEncoding.append(view, column, to: &writer)
                }
            }
        }
        try PartitionKeyEncoding.checkClustering(size)
        writer.append(Key.endRow)
    }

    /// Appends the partition part of the keys of the one partition that is named; `scratch` is
    /// memory for the serialized partition key.
    func appendPartition(
        _ table: TableSchema,
        _ bindings: borrowing Bindings,
        scratch: inout ByteWriter,
        to writer: inout ByteWriter
    ) throws(CQLError) {
        scratch.removeAll()
        let isComposite = table.partitionKey.count > 1
        for (choice, column) in zip(partition, table.partitionKey) {
            guard case .one(let expressions) = choice else { continue }
            let value = try expressions[0].evaluate(bindings)
            if value.isUnset { throw .invalid("Invalid unset value for column \(column.name)") }
            try value.withView { (view) throws(CQLError) in
                guard let view else {
                    throw .invalid("Invalid null value in condition for column \(column.name)")
                }
                try PartitionKeyEncoding.check(view.count, column.name, isComposite)
                if isComposite {
                    Key.appendCompositePart(view, to: &scratch)
                } else {
                    scratch.append(view)
                }
            }
        }
        try PartitionKeyEncoding.check(scratch.count, "of the whole key", true)
        Key.appendPartition(scratch.view, to: &writer)
    }

    /// The partition parts of the keys that are meant, without doubles, in their values' order.
    func partitions(
        _ table: TableSchema,
        _ bindings: borrowing Bindings
    ) throws(CQLError) -> [[UInt8]] {
        let keys = try PartitionKeyList(self, table, bindings)
        return keys.ranges.map { Array(keys.bytes[$0]) }
    }

    /// The runs of key endings that are meant, in key order.
    ///
    /// - Parameter isRead: whether a column may be compared with null, which is before the first row: so programs ask for the
    ///   first page as for those after a row. A deletion would take all rows with it.
    func endings(
        _ table: TableSchema,
        _ bindings: borrowing Bindings,
        isRead: Bool = false
    ) throws(CQLError) -> [EndingRange] {
        guard restrictsClustering else { return [.all] }
        var prefixes: [[UInt8]] = [[]]
        var longest = 0
        var size = CombinationSize(bindings)
        for choice in clustering {
            let values = try choice.choice.values(choice.columns, bindings)
            longest += values.map { $0.reduce(0) { $0 + $1.count } }.max() ?? 0
            try PartitionKeyEncoding.checkClustering(longest)
            try size.multiply(by: values, "rows")
            try charge(size.work)
            var encoded: [[UInt8]] = []
            for value in values {
                try ClusteringEncoding.charge(for: value, choice.columns)
                encoded.append(ClusteringEncoding.prefix(value, choice.columns))
            }
            prefixes = prefixes.flatMap { start in encoded.map { start + $0 } }
        }
        let isWhole = clusteringPrefixCount == table.clustering.count
        var ranges: [EndingRange] = []
        for prefix in prefixes {
            try charge(32 + prefix.count / 8)
            var within = [ClusteringEncoding.range(prefix: prefix, isWhole: isWhole)]
            for slice in slices {
                let allowed: [EndingRange] = try slice.ranges(after: prefix, bindings, isRead: isRead)
                try charge(within.count * allowed.count)
                within = EndingRange.intersection(within, allowed)
            }
            guard ranges.count + within.count <= 16 * CombinationSize.countMax else {
                throw .invalid("the restrictions name more than \(16 * CombinationSize.countMax) ranges of rows; name fewer values")
            }
            ranges += within
        }
        guard ranges.count > 1 else { return ranges }
        return EndingRange.joined(
            try ranges.meteredSorted { (a, b) throws(CQLError) in
                try charge(min(a.lower.count, b.lower.count) / 8)
                return a.lower.lexicographicallyPrecedes(b.lower)
            }
        )
    }

    /// The tokens that are meant; nil when there are none.
    func tokenRange(_ bindings: borrowing Bindings) throws(CQLError) -> TokenRange? {
        var first = Int64.min
        var last = Int64.max
        for bound in token {
            guard let bytes = try bound.value.given("partition key token", bindings) else {
                throw .invalid("Invalid null token value")
            }
            guard let value = bytes.withView({ Int64(cql: $0) }) else {
                throw .invalid("a token is a bigint")
            }
            switch bound.comparison {
            case nil:
                first = max(first, value)
                last = min(last, value)
            case .greater:
                // Nothing is above the largest token; the smallest is the ring's start.
                if value == Int64.max { return nil }
                first = max(first, value + 1)
            case .greaterOrEqual: first = max(first, value)
            case .less:
                if value == Int64.min { continue }
                last = min(last, value - 1)
            case .lessOrEqual:
                if value == Int64.min { continue }
                last = min(last, value)
            }
        }
        return first <= last ? TokenRange(Model.Token(first), Model.Token(last)) : nil
    }
}

extension ClusteringSlice {
    /// The runs of key endings that pass, among those that begin with `prefix`.
    fileprivate func ranges(after prefix: [UInt8], _ bindings: borrowing Bindings, isRead: Bool) throws(CQLError) -> [EndingRange] {
        switch test {
        case .compare(let comparison, let expressions):
            if isRead, columns.count == 1, try expressions[0].given(columns[0].name, bindings) == nil {
                return comparison.isLower == columns[0].isDescending ? [] : [.all]
            }
            let values: [[UInt8]] = try ValueChoice.one(expressions).values(columns, bindings)[0]
            try check(values)
            return ClusteringEncoding.slices(prefix: prefix, values, columns, comparison)
        case .noneOf(let choice):
            var excluded: [[UInt8]] = []
            var size: CombinationSize = CombinationSize(bindings)
            let all: [[[UInt8]]] = try choice.values(columns, bindings)
            try size.multiply(by: 1, bytes: prefix.count, "rows")
            try size.multiply(by: all, "rows")
            for values in all {
                try check(values)
                excluded.append(prefix + ClusteringEncoding.prefix(values, columns))
            }
            var gaps: [EndingRange] = [.all]
            for start in try excluded.meteredSorted(by: { (a, b) throws(CQLError) in a.lexicographicallyPrecedes(b) }) {
                gaps[gaps.count - 1].upper = start + [Key.endBefore]
                gaps.append(EndingRange(lower: start + [Key.endAfter], upper: EndingRange.all.upper))
            }
            return gaps
        }
    }

    private func check(_ values: [[UInt8]]) throws(CQLError) {
        try PartitionKeyEncoding.checkClustering(values.reduce(0) { $0 + $1.count })
        try ClusteringEncoding.charge(for: values, columns)
    }
}

/// How much several IN restrictions name together: each value of one with each of the others. It is
/// counted before memory is taken for it, since a short request can name more than there is.
struct CombinationSize {
    /// The most partitions, and the most rows of a partition.
    static let countMax = 65_535
    /// The most bytes of all keys.
    static let bytesMax = 64 << 20

    private var count = 1
    private(set) var bytes = 0
    private let limit: Int

    init(_ bindings: borrowing Bindings) { limit = bindings.keyBytesMax }

    /// The units of `Work` for making all combinations.
    var work: Int { 16 * count + bytes / 16 }

    /// Adds a restriction to these values, each one for each of its columns; `what` is named by all.
    mutating func multiply(by values: [[[UInt8]]], _ what: String) throws(CQLError) {
        let own = values.reduce(0) { sum, value in value.reduce(sum) { $0 + $1.count } }
        try multiply(by: values.count, bytes: own, what)
    }

    /// The same for values that are known by their number and the bytes of all.
    mutating func multiply(
        by factor: Int,
        bytes own: Int,
        _ what: String,
        countMax: Int = CombinationSize.countMax
    ) throws(CQLError) {
        bytes = bytes * factor + count * own
        count *= factor
        guard count <= countMax else {
            throw .invalid("the IN restrictions name more than \(countMax) \(what)")
        }
        guard bytes <= limit else {
            throw .invalid(
                "the keys of the \(count) \(what) that the IN restrictions name have more than"
                    + " \(limit) bytes" + (limit < CombinationSize.bytesMax ? "; name fewer, or raise the setting memory" : "")
            )
        }
    }
}

extension Expression {
    /// The value for a key or bound, which is neither null nor unset.
    func required(_ name: String, _ bindings: borrowing Bindings) throws(CQLError) -> [UInt8] {
        guard let value = try given(name, bindings) else {
            throw .invalid("Invalid null value in condition for column \(name)")
        }
        return value
    }

    /// The same; nil is null.
    func given(_ name: String, _ bindings: borrowing Bindings) throws(CQLError) -> [UInt8]? {
        let evaluated = try evaluate(bindings)
        if evaluated.isUnset { throw .invalid("Invalid unset value for column \(name)") }
        return evaluated.array
    }
}

extension ValueChoice {
    /// The values, each one for each column.
    func values(
        _ columns: [ColumnSchema],
        _ bindings: borrowing Bindings
    ) throws(CQLError) -> [[[UInt8]]] {
        switch self {
        case .one(let expressions):
            var value: [[UInt8]] = []
            for (expression, column) in zip(expressions, columns) {
                value.append(try expression.required(column.name, bindings))
            }
            return [value]
        case .many(let choices):
            var values: [[[UInt8]]] = []
            try charge(16 * choices.count)
            for choice in choices { values.append(try Self.tuple(choice, columns, bindings)) }
            return values
        case .list(let expression):
            guard let elements = try expression.elementsWithNulls(bindings) else {
                guard let list = try expression.given(columns[0].name, bindings) else {
                    throw .invalid("Invalid null value for column \(columns[0].name)")
                }
                return try list.withView { (view) throws(CQLError) in
                    try CQLType.elements(of: view).map { [$0.array] }
                }
            }
            var values: [[[UInt8]]] = []
            values.reserveCapacity(elements.count)
            for element in elements {
                guard let element else { throw Self.null(in: columns) }
                values.append([element])
            }
            return values
        case .tuples(let expression):
            guard let list = try expression.given(columns[0].name, bindings) else {
                throw .invalid("Invalid null value for IN restriction")
            }
            return try list.withView { (view) throws(CQLError) in
                var values: [[[UInt8]]] = []
                for element in try CQLType.elements(of: view) {
                    var fields: [[UInt8]] = []
                    var reader = ElementReader(tuple: element)
                    do throws(MalformedBytes) {
                        while !reader.isAtEnd, let field = try reader.next() {
                            fields.append(field.array)
                        }
                    } catch {
                        throw .invalid("malformed tuple: \(error)")
                    }
                    // Tuples may end early or have nulls; the key of a row may not.
                    guard fields.count == columns.count else { throw Self.null(in: columns) }
                    values.append(fields)
                }
                return values
            }
        }
    }

    /// The values of one column. Each is valid during its call.
    func forEachValue(of column: ColumnSchema, _ bindings: borrowing Bindings, _ body: (ByteView) -> Void) throws(CQLError) {
        var hasNull = false
        if case .list(let expression) = self,
            try expression.forEachElement(bindings, { if let value = $0 { body(value) } else { hasNull = true } })
        {
            if hasNull { throw Self.null(in: [column]) }
            return
        }
        for value in try values([column], bindings) { value[0].withView(body) }
    }

    private static func tuple(
        _ expressions: [Expression],
        _ columns: [ColumnSchema],
        _ bindings: borrowing Bindings
    ) throws(CQLError) -> [[UInt8]] {
        var values: [[UInt8]] = []
        values.reserveCapacity(expressions.count)
        for (expression, column) in zip(expressions, columns) {
            guard let value = try expression.given(column.name, bindings) else { throw null(in: columns) }
            values.append(value)
        }
        return values
    }

    /// Refuses a null where there has to be a value for each of the columns.
    private static func null(in columns: [ColumnSchema]) -> CQLError {
        if columns.count == 1 { return .invalid("Invalid null value in condition for column \(columns[0].name)") }
        let names = columns.map(\.name).joined(separator: ", ")
        return .invalid("Invalid null value in condition for columns: [\(names)]")
    }
}

/// Builds serialized partition keys.
enum PartitionKeyEncoding {
    /// The longest value of a key column, in bytes: its length has two bytes in a composite key.
    static let valueSizeMax = 65_535

    /// Refuses values that are too long, and an empty key of one column.
    static func check(
        _ count: Int,
        _ name: @autoclosure () -> String,
        _ isComposite: Bool
    ) throws(CQLError) {
        guard count <= valueSizeMax else { throw tooLong(count, " (partition key \(name()))") }
        if count == 0, !isComposite { throw .invalid("Key may not be empty") }
    }

    /// Refuses values for the clustering columns that are too long together.
    static func checkClustering(_ count: Int) throws(CQLError) {
        guard count <= valueSizeMax else { throw tooLong(count, " (clustering columns)") }
    }

    private static func tooLong(_ count: Int, _ what: String = "") -> CQLError {
        .invalid("Key length of \(count) is longer than maximum of \(valueSizeMax)\(what)")
    }

    /// The serialized partition key of one value for each column.
    static func key(_ values: [[UInt8]], _ table: TableSchema) throws(CQLError) -> [UInt8] {
        var writer = ByteWriter()
        for index in values.indices {
            try values[index].withView { (value) throws(CQLError) in try append(value, at: index, table, to: &writer) }
        }
        return writer.array
    }

    /// Appends the value of a key column to a writer that has those of the columns before it.
    static func append(_ value: ByteView, at index: Int, _ table: TableSchema, to key: inout ByteWriter) throws(CQLError) {
        let count = table.partitionKey.count
        try check(value.count, "column \(table.partitionKey[index].name)", count > 1)
        guard count > 1 else { return key.append(value) }
        Key.appendCompositePart(value, to: &key)
        if index == count - 1, key.count > valueSizeMax { throw tooLong(key.count) }
    }
}
