// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage

/// What came of writes that read first: a mutation to write, or the rows that stood against it.
struct ConditionalWrite {
    /// Nil when a condition didn't hold.
    let mutation: [UInt8]?
    /// The answer when there were conditions; nil when there were none.
    let answer: RowsResult?
    /// A refusal whose answer still lacks the partition's first row.
    var unanswered: ConditionRefusal?
    /// The timestamp that the node has chosen for a mutation that competes with the timestamps of clients.
    var timestamp: Int64?
    /// If set, nothing was decided: the write must begin again and read these too.
    var unread: PartitionWrite.Unread?
    /// If true, nothing was decided: the write must begin again and read whole rows.
    var lacksColumns: Bool = false

    /// The units of `Work` that one evaluation may take. It cannot yield, since nothing may come between its read and its write.
    private static let workMax = 1 << 25

    /// Refuses an evaluation that would hold its shard for too long.
    static func limited<Output>(_ body: () throws(CQLError) -> Output) throws(CQLError) -> Output {
        if let output = try Work.limit(to: workMax, body) { return output }
        throw .invalid(
            "a write with conditions or with changes of list elements may take at most \(workMax) steps for one partition, and"
                + " this one takes more; split it, or compute its values in the client"
        )
    }

    /// The keys of the rows that `evaluate` may look at, or of those that the chosen statements name.
    static func keys(
        _ writes: BoundWrites,
        partition: [UInt8],
        _ processor: QueryProcessor,
        of isChosen: (WritePlan) -> Bool = { $0.readsRows }
    ) throws(CQLError) -> [[UInt8]] {
        let builder = WriteBuilder(processor.node)
        var keys: [[UInt8]] = []
        try writes.forEach { (plan, bindings) throws(CQLError) in
            if !plan.table.statics.isEmpty { keys.append(partition + [Key.staticRow]) }
            guard isChosen(plan), !isOfStaticsOnly(plan) else { return }
            for ending in try builder.endings(plan, bindings) {
                try charge(64 + (partition.count + ending.count) / 8)
                keys.append(partition + [Key.clustered] + ending)
            }
        }
        return Array(Set(keys)).sorted { $0.lexicographicallyPrecedes($1) }
    }

    /// Looks at the rows that the writes ask about, checks all conditions and encodes the writes. All
    /// are of one partition.
    ///
    /// - Parameter isBatch: whether the answer has to tell rows apart.
    static func evaluate(
        _ given: BoundWrites,
        partition: [UInt8],
        _ rows: RowLookup,
        _ processor: QueryProcessor,
        isBatch: Bool = false,
        random: RepeatedRandom? = nil,
        readsAllColumns: Bool = false
    ) throws(CQLError) -> ConditionalWrite {
        let writes = random?.applied(to: given) ?? given
        let builder = WriteBuilder(processor.node)
        let omitted = readsAllColumns ? ColumnSet() : omittedColumns(writes.plans, in: rows)
        var images = RowImages(rows, partition: partition, omitting: omitted)
        var isApplied = true
        var tested: [(plan: WritePlan, image: ConditionImage)] = []
        if writes.plans.count > 1 { try checkMixture(writes, builder) }
        var now: Int64 = 0
        try writes.forEach { (plan, bindings) throws(CQLError) in
            guard plan.condition.isConditional else { return }
            now = bindings.now
            for image in try conditionImages(plan, bindings, &images, builder) {
                if try !holds(plan.condition, image, &images, bindings) { isApplied = false }
                tested.append((plan, image))
            }
        }
        if needsAllColumns(writes.plans, isApplied: isApplied, omission: images.omission) {
            if omitted.isEmpty { return ConditionalWrite(mutation: nil, answer: nil, lacksColumns: true) }
            return try evaluate(given, partition: partition, rows, processor, isBatch: isBatch, random: random, readsAllColumns: true)
        }
        let hasConditions = writes.plans.contains(where: \.condition.isConditional)
        guard isApplied else {
            return try refuse(
                ConditionRefusal(writes.plans, tested, partition: partition, now: now, isBatch: isBatch),
                rows
            )
        }
        builder.mutation.removeAll()
        builder.isConditional = hasConditions || writes.plans[0].table.options.isTransactional
        try writes.forEach { (plan, bindings) throws(CQLError) in
            try partition.withView { (view) throws(CQLError) in
                try builder.add(plan, partition: view, bindings) { (ending) throws(CQLError) in
                    try images.row(ending, of: plan.table, now: bindings.now)
                }
            }
        }
        var mutation = builder.mutation.bytes.array
        if hasConditions, writes.plans.count > 1, writes.plans.contains(where: { $0.kind == .delete }) {
            mutation = try DeletionOrder.conditionalBatch.apply(to: mutation, of: writes.plans[0].table)
        }
        return ConditionalWrite(
            mutation: mutation,
            answer: hasConditions ? ConditionAnswer.applied(writes.plans[0].table) : nil
        )
    }

    /// Answers a refusal, as far as the rows that were read allow it.
    private static func refuse(_ refusal: ConditionRefusal, _ rows: RowLookup) throws(CQLError) -> ConditionalWrite {
        guard refusal.needsFirstRow else { return ConditionalWrite(mutation: nil, answer: try refusal.answer()) }
        guard case .shard(let shard) = rows else {
            return ConditionalWrite(mutation: nil, answer: nil, unanswered: refusal)
        }
        return ConditionalWrite(mutation: nil, answer: try refusal.answer(firstRow: refusal.firstRow(on: shard)))
    }

    /// Refuses a batch with conditions on one row that Cassandra doesn't take together.
    private static func checkMixture(
        _ writes: BoundWrites,
        _ builder: WriteBuilder
    ) throws(CQLError) {
        // By the key's ending; nil is the static row.
        var known: [[UInt8]?: String] = [:]
        try writes.forEach { (plan, bindings) throws(CQLError) in
            guard plan.condition.isConditional else { return }
            let kind = plan.condition.title
            var rows: [[UInt8]?] = [nil]
            if !isOfStaticsOnly(plan) { rows = try builder.endings(plan, bindings) }
            if case .filters(let filters) = plan.condition {
                if !filters.contains(where: { $0.column.kind == .regular }) { rows = [] }
                if filters.contains(where: { $0.column.kind == .static }) { rows.append(nil) }
            }
            for row in rows {
                guard let before = known.updateValue(kind, forKey: row), before != kind else { continue }
                guard before == "IF" || kind == "IF" else {
                    throw .invalid("Cannot mix IF EXISTS and IF NOT EXISTS conditions for the same row")
                }
                throw .invalid("Cannot mix IF conditions and \(before == "IF" ? kind : before) for the same row")
            }
        }
    }

    // MARK: Reading

    /// The row that a condition asks about, with its partition's static row.
    struct ConditionImage {
        let ending: [UInt8]?
        let row: RowImage
        let statics: RowImage
    }

    private static func conditionImages(
        _ plan: WritePlan,
        _ bindings: borrowing Bindings,
        _ images: inout RowImages,
        _ builder: WriteBuilder
    ) throws(CQLError) -> [ConditionImage] {
        let statics = plan.table.statics.isEmpty
            ? RowImage() : try images.row(nil, of: plan.table, now: bindings.now)
        if isOfStaticsOnly(plan) {
            return [ConditionImage(ending: nil, row: RowImage(), statics: statics)]
        }
        var found: [ConditionImage] = []
        for ending in try builder.endings(plan, bindings) {
            found.append(
                ConditionImage(
                    ending: ending,
                    row: try images.row(ending, of: plan.table, now: bindings.now),
                    statics: statics
                )
            )
        }
        return found
    }

    /// Whether a write names a partition and no row of it.
    static func isOfStaticsOnly(_ plan: WritePlan) -> Bool {
        !plan.table.clustering.isEmpty
            && plan.restrictions.clusteringPrefixCount < plan.table.clustering.count
    }

    /// The rows of the partition, as they are before the writes.
    ///
    /// Each is decoded once: thousands of statements may name the same large rows.
    private struct RowImages {
        private let rows: RowLookup
        private let partition: [UInt8]
        private let omitted: ColumnSet
        /// The most that is unknown of any row so far.
        private(set) var omission: MergedAnswers.Omission = .nothing
        private var decoded: [[UInt8]?: RowImage] = [:]
        /// The values that conditions have tested, by ending and column: each is put together once.
        private var tested: [[UInt8]?: [UInt32: TestedValue]] = [:]

        private struct TestedValue {
            let value: [UInt8]?
            var index = CollectionIndex()

            mutating func passes(_ filter: RowFilter) throws(CQLError) -> Bool {
                guard let value else { return try filter.passes(nil) }
                return try value.withView { (view) throws(CQLError) in try filter.passes(view, &index) }
            }
        }

        mutating func passes(_ filter: RowFilter, _ image: ConditionImage) throws(CQLError) -> Bool {
            let column = filter.column
            let (ending, row) = column.kind == .static ? (nil, image.statics) : (image.ending, image.row)
            if tested[ending]?[column.id] == nil, column.type.pathType?.hasDecimal == true {
                try charge(row.elements(of: column).reduce(0) { $0 + ValueWork.ofDigits(2 * $1.path.count) })
            }
            return try tested[ending, default: [:]][column.id, default: TestedValue(value: row.value(of: column))].passes(filter)
        }

        init(_ rows: RowLookup, partition: [UInt8], omitting omitted: ColumnSet) {
            self.omitted = omitted
            self.rows = rows
            self.partition = partition
        }

        /// The image of a row by its key's ending, or of the static row with nil. `now` is the same in all calls.
        mutating func row(_ ending: [UInt8]?, of table: TableSchema, now: Int64) throws(CQLError) -> RowImage {
            if let image = decoded[ending] { return image }
            let key = ending.map { partition + [Key.clustered] + $0 } ?? partition + [Key.staticRow]
            let omitted = ending == nil ? ColumnSet() : self.omitted
            let image = try rows.row(key, partitionLength: partition.count, of: table, now: now, omitting: omitted)
            if image.exists, !omitted.isEmpty { omission = max(omission, .columns) }
            decoded[ending] = image
            omission = max(omission, rows.omission(at: key, of: table))
            return image
        }
    }

    private static func holds(
        _ condition: WritePlan.Condition,
        _ image: ConditionImage,
        _ images: inout RowImages,
        _ bindings: borrowing Bindings
    ) throws(CQLError) -> Bool {
        let exists = image.ending == nil ? image.statics.exists : image.row.exists
        switch condition {
        case .none: return true
        case .exists: return exists
        case .notExists: return !exists
        case .filters(let filters):
            for filter in filters {
                guard try images.passes(RowFilter(filter, bindings, allowsNull: true), image) else { return false }
            }
            return true
        }
    }
}

/// The column that all answers to conditional statements begin with.
enum ConditionAnswer {
    static func appliedColumn(_ table: TableSchema) -> ColumnSpecification {
        ColumnSpecification(
            keyspace: table.keyspace,
            table: table.name,
            name: "[applied]",
            type: .boolean
        )
    }

    static func applied(_ table: TableSchema) -> RowsResult {
        var cells = ByteWriter(capacity: 16)
        cells.appendBytes(ValueCoding.boolean(true))
        let columns = ResultColumns([appliedColumn(table)])
        return RowsResult(
            metadata: ResultMetadata(columns: columns),
            rowCount: 1,
            cells: cells.array
        )
    }
}

extension WritePlan.Condition {
    /// How messages name it.
    fileprivate var title: String {
        switch self {
        case .none: ""
        case .exists: "IF EXISTS"
        case .notExists: "IF NOT EXISTS"
        case .filters: "IF"
        }
    }
}
