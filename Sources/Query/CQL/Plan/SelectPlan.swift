// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Cluster
internal import Model

/// Something that a SELECT computes from a row.
indirect enum Selector: Sendable {
    /// The value in a slot of the row decoder.
    case column(Int)
    case writeTime(Int)
    case timeToLive(Int)
    /// The times of the elements of the collection in a slot, as a list.
    case elementWriteTimes(Int), elementTimesToLive(Int)
    /// The latest write time in a slot.
    case maxWriteTime(Int)
    /// The write time or TTL of the row's liveness.
    case livenessTime(CellTimeKind)
    case token
    /// The row's score in a search with `BM25`.
    case score
    case call(ScalarFunction, [Selector])
    case cast(Selector, from: CQLType, to: CQLType)
    /// An element or a slice of the collection that another selector gives.
    case part(Selector, CollectionPart)
    /// A field of the user-defined type that another selector gives, by its place.
    case field(Selector, Int)
    /// When the field of the user-defined type in a slot was written, or expires.
    case fieldTime(Int, Int, CellTimeKind)
    /// When the part of the collection in a slot was written, or expires.
    case partTime(Int, CollectionPart, CellTimeKind)
    case constant(Expression)
    /// The result of an aggregate, by its number.
    case aggregate(Int)
}

extension Selector {
    /// Whether its values lie in the order of the column that it is made of, so that rows with the same one follow each other.
    var keepsOrder: Bool {
        switch self {
        case .column, .constant: true
        case .call(let function, let arguments): function.keepsOrder && arguments.allSatisfy(\.keepsOrder)
        default: false
        }
    }
}

/// What is asked about the cells of a column.
enum CellTimeKind: Sendable { case writeTime, maxWriteTime, timeToLive }

/// Something in which bind markers may stand.
protocol Bindable {
    /// The same with a request's values in the places of its bind markers.
    func bound(_ bindings: borrowing Bindings) throws(CQLError) -> Self
}

extension Array where Element: Bindable {
    /// The same with a request's values in the places of all bind markers.
    func bound(_ bindings: borrowing Bindings) throws(CQLError) -> [Element] {
        var bound: [Element] = []
        for element in self {
            try charge(8)
            bound.append(try element.bound(bindings))
        }
        return bound
    }
}

extension Selector: Bindable {
    func bound(_ bindings: borrowing Bindings) throws(CQLError) -> Selector {
        switch self {
        case .constant(let expression): return .constant(try expression.bound(bindings))
        case .part(let collection, let part):
            return .part(try collection.bound(bindings), try part.bound(bindings))
        case .partTime(let slot, let part, let kind): return .partTime(slot, try part.bound(bindings), kind)
        case .field(let inner, let place): return .field(try inner.bound(bindings), place)
        case .call(let function, let arguments): return .call(function, try arguments.bound(bindings))
        case .cast(let inner, let from, let to):
            return .cast(try inner.bound(bindings), from: from, to: to)
        default: return self
        }
    }
}

extension Expression {
    /// The value under `bindings` as a constant.
    func bound(_ bindings: borrowing Bindings) throws(CQLError) -> Expression {
        // What the clock or chance decides is evaluated for each row.
        if case .call(let function, let arguments) = self {
            var bound: [Expression] = []
            for argument in arguments { bound.append(try argument.bound(bindings)) }
            return .call(function, bound)
        }
        return try evaluate(bindings).array.map { .constant($0) } ?? .null
    }
}

/// A function over many rows.
struct Aggregate: Sendable {
    enum Kind: Sendable { case countRows, count, min, max, sum, average }

    /// What calls them, in small letters.
    static let functionNames: Set<String> = ["count", "min", "max", "sum", "avg"]

    let kind: Kind
    /// What is aggregated; nil for `count(*)`.
    let argument: Selector?
    let type: CQLType
}

extension Aggregate: Bindable {
    func bound(_ bindings: borrowing Bindings) throws(CQLError) -> Aggregate {
        guard let argument else { return self }
        return Aggregate(kind: kind, argument: try argument.bound(bindings), type: type)
    }
}

/// What a SELECT does, with names looked up and types known.
///
/// A class, so that a request holds it by one reference.
final class SelectPlan: Sendable {
    let table: TableSchema
    /// The columns that are decoded from a row, by slot.
    let slots: [ColumnSchema]
    /// The other columns, which replicas need not send.
    let omittedColumns: ColumnSet
    /// Whether cells' timestamps and times to live are wanted.
    let needsTimes: Bool
    let selectors: [Selector]
    let aggregates: [Aggregate]
    /// What is the same in all rows of a group; empty without GROUP BY.
    let grouping: [Selector]
    let columns: ResultColumns
    let restrictions: Restrictions
    /// The markers of the key of the one row that it names, if it names one by them.
    let keyMarkers: KeyMarkers?
    /// The restrictions that indexes answer; none when rows are found in another way.
    let indexed: [IndexedFilter]
    /// The restrictions that replicas can test; none when rows are found in another way, or read backward.
    let testable: [IndexedFilter]
    /// Whether rows come in the reverse of the clustering order.
    let isReversed: Bool
    let isDistinct: Bool
    /// How many of the clustering columns put the rows of several partitions in order together; 0 if none does.
    let mergedCount: Int
    /// Whether bind markers stand among the selectors.
    let bindsSelectors: Bool
    let limit: Expression?
    let perPartitionLimit: Expression?
    let timeout: Expression?
    /// Set for `ORDER BY … ANN OF`.
    let nearest: NearestOrdering?
    /// Set for `ORDER BY BM25(…)`.
    let words: WordOrdering?
    /// Whether it names partitions whose reads have a rate limit.
    let limitsPartitions: Bool
    /// As `computesRows(_:slotCount:)` and `decodesDecimals(_:)` say.
    let computesRows: Bool
    let decodesDecimals: Bool

    init(
        table: TableSchema,
        slots: [ColumnSchema],
        needsTimes: Bool,
        selectors: [Selector],
        aggregates: [Aggregate],
        grouping: [Selector],
        columns: ResultColumns,
        restrictions: Restrictions,
        indexed: [IndexedFilter],
        testable: [IndexedFilter],
        isReversed: Bool,
        isDistinct: Bool,
        mergedCount: Int,
        bindsSelectors: Bool,
        limit: Expression?,
        perPartitionLimit: Expression?,
        timeout: Expression? = nil,
        nearest: NearestOrdering? = nil,
        words: WordOrdering? = nil
    ) {
        self.table = table
        self.slots = slots
        omittedColumns = ColumnSet(of: table, except: slots)
        self.needsTimes = needsTimes
        self.selectors = selectors
        self.aggregates = aggregates
        self.grouping = grouping
        self.columns = columns
        self.restrictions = restrictions
        keyMarkers = KeyMarkers(restrictions, of: table)
        self.indexed = indexed
        self.testable = testable
        self.isReversed = isReversed
        self.isDistinct = isDistinct
        self.mergedCount = mergedCount
        self.bindsSelectors = bindsSelectors
        self.limit = limit
        self.perPartitionLimit = perPartitionLimit
        self.timeout = timeout
        self.nearest = nearest
        self.words = words
        computesRows = Self.computesRows(selectors + aggregates.compactMap(\.argument), slotCount: slots.count)
        decodesDecimals = Self.decodesDecimals(slots)
        limitsPartitions = table.options.partitionRateLimit.reads > 0 && restrictions.namesPartitions
    }

    /// Whether a vector index or a word index finds the best rows.
    var isTopK: Bool { nearest != nil || words != nil }

    /// Whether the rows of several partitions are put in order together.
    var isMerged: Bool { mergedCount > 0 }

    /// Whether all rows are folded into one.
    var isAggregate: Bool { !aggregates.isEmpty && grouping.isEmpty }

    /// Whether runs of rows with the same leading key columns are folded into one each.
    var isGrouped: Bool { !grouping.isEmpty }

    /// What the client of an aggregation over many partitions is told, in Cassandra's words.
    var notice: String? {
        guard isAggregate || isGrouped else { return nil }
        if !restrictions.mentionsPartitions { return "Aggregation query used without partition key" }
        guard restrictions.hasSeveralKeys else { return nil }
        return "Aggregation query used on multiple partition keys (IN restriction)"
    }

    /// Whether static columns are wanted or tested.
    var needsStatics: Bool { slots.contains { $0.kind == .static } }
}
