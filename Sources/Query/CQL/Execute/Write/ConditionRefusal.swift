// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Cluster
internal import Model
internal import Node
internal import Storage

/// What stood against a conditional statement or batch, and how it is answered: `[applied]` = false, and what the rows hold
/// that the conditions are about.
///
/// If none of them is about a row, but only about the static columns, the partition's first row stands for it, as in Cassandra:
/// so a client can tell a partition without static values from one that isn't there.
struct ConditionRefusal: Sendable {
    struct Row: Sendable {
        /// The ending of its key; nil if nothing but static columns is there.
        let ending: [UInt8]?
        let image: RowImage
    }

    private let table: TableSchema
    private let partition: [UInt8]
    /// When rows have to be there, in seconds since 1970.
    private let now: Int64
    /// What is shown beside `[applied]`.
    private let columns: [ColumnSchema]
    /// Whether a condition is about a row.
    private let isOnRows: Bool
    /// Whether any of the writes is about a row: only then are regular columns shown.
    private let writesRows: Bool
    /// Those that were asked about and are there, each once and in their order.
    private let rows: [Row]
    private let statics: RowImage
    /// The static columns that count, and are shown: what the others hold was never looked at, as in Cassandra.
    private let shownStatics: Set<UInt32>
    /// Whether one of them has a value.
    private let hasStatics: Bool

    /// - Parameters:
    ///   - plans: all writes.
    ///   - images: what the conditional ones among them have found; not empty.
    ///   - isBatch: whether the answer has to tell rows apart.
    init(
        _ plans: [WritePlan],
        _ images: [(plan: WritePlan, image: ConditionalWrite.ConditionImage)],
        partition: [UInt8],
        now: Int64,
        isBatch: Bool
    ) {
        let table = plans[0].table
        let statics = images[0].image.statics
        self.table = table
        self.partition = partition
        self.now = now
        self.statics = statics
        columns = Self.columns(plans, table, isBatch: isBatch)
        isOnRows = plans.contains(where: \.asksAboutRow)
        writesRows = plans.contains { $0.restrictions.mentionsClustering || table.clustering.isEmpty }
        let shownStatics = Self.shownStatics(plans, table)
        self.shownStatics = Set(shownStatics.map(\.id))
        hasStatics = shownStatics.contains { statics.value(of: $0) != nil }
        var byEnding: [[UInt8]: RowImage] = [:]
        for (plan, image) in images where plan.asksAboutRow && image.row.exists {
            if let ending = image.ending { byEnding[ending] = image.row }
        }
        rows = byEnding.sorted { $0.key.lexicographicallyPrecedes($1.key) }.map { Row(ending: $0.key, image: $0.value) }
    }

    private static func columns(_ plans: [WritePlan], _ table: TableSchema, isBatch: Bool) -> [ColumnSchema] {
        var asked: [ColumnSchema] = []
        var seen: Set<UInt32> = []
        for plan in plans {
            switch plan.condition {
            case .none: break
            case .notExists, .exists: return table.columns
            case .filters(let filters):
                let columns = filters.map(\.column)
                // Static columns come last, as in Cassandra.
                let inOrder = columns.filter { $0.kind != .static } + columns.filter { $0.kind == .static }
                for column in inOrder where seen.insert(column.id).inserted { asked.append(column) }
            }
        }
        return isBatch ? table.partitionKey + table.clustering + asked : asked
    }

    /// All static columns if a conditional write changes one of them, else those that are asked about.
    private static func shownStatics(_ plans: [WritePlan], _ table: TableSchema) -> [ColumnSchema] {
        var asked: [ColumnSchema] = []
        var seen: Set<UInt32> = []
        for plan in plans where plan.condition.isConditional {
            guard plan.statics.isEmpty else { return table.statics }
            guard case .filters(let filters) = plan.condition else { continue }
            for filter in filters where filter.column.kind == .static && seen.insert(filter.column.id).inserted {
                asked.append(filter.column)
            }
        }
        return asked
    }

    // MARK: The first row

    /// How much is looked at for the first row. Behind more deleted ones than that none is looked for: it is only shown.
    private static let workMax = 16_384

    /// Whether `answer` needs the partition's first row: for its key, or to know that there is a partition.
    var needsFirstRow: Bool {
        !isOnRows && (!hasStatics || columns.contains { $0.kind == .clustering })
    }

    private var bounds: KeyBounds {
        KeyBounds(lower: partition + [Key.clustered], upper: partition + [Key.clustered + 1])
    }

    /// The partition's first row in the store of the shard on whose executor the call is.
    func firstRow(on shard: Shard) throws(CQLError) -> Row? {
        do throws(StorageError) {
            let store = try shard.store.requireTable(storageID: table.storageID)
            return try firstRow(try store.cursor(lower: bounds.lower, upper: bounds.upper, now: now))
        } catch {
            throw CQLError(storage: error)
        }
    }

    /// The same from what replicas have answered to `firstRowRequest`.
    func firstRow(of answers: MergedAnswers) throws(CQLError) -> Row? {
        do throws(StorageError) {
            let memtable = try answers.memtable
            let cursor = MergeCursor(
                sources: [.memtable(MemtableCursor(memtable), memtable)],
                lower: bounds.lower,
                upper: bounds.upper
            )
            return try firstRow(cursor)
        } catch {
            throw CQLError(storage: error)
        }
    }

    /// What replicas are asked for. A few rows, since some may be deleted on others.
    func firstRowRequest(timeout: UInt64) -> ReadRequest {
        var request = ReadRequest(
            storageID: table.storageID,
            bounds: bounds,
            rowsMax: 16,
            workMax: Self.workMax,
            now: now,
            timeout: timeout
        )
        request.omittedColumns = ColumnSet(of: table, except: columns)
        return request
    }

    private func firstRow(_ cursor: MergeCursor) throws(StorageError) -> Row? {
        cursor.workMax = Self.workMax
        while try cursor.next() {
            let image = try RowLookup.image(cursor.value, of: table, now: now)
            if image.exists { return Row(ending: cursor.key.dropFirst(partition.count + 1).array, image: image) }
        }
        return nil
    }

    // MARK: The answer

    /// - Parameter firstRow: the partition's, if `needsFirstRow` and there is one.
    func answer(firstRow: Row? = nil) throws(CQLError) -> RowsResult {
        var shown = rows
        if let firstRow { shown = [firstRow] }
        if shown.isEmpty, hasStatics { shown = [Row(ending: nil, image: RowImage())] }
        var specifications = [ConditionAnswer.appliedColumn(table)]
        if !shown.isEmpty {
            specifications += columns.map {
                ColumnSpecification(keyspace: table.keyspace, table: table.name, name: $0.name, type: $0.type)
            }
        }
        var cells = ByteWriter(capacity: 256)
        for row in shown {
            cells.appendBytes(ValueCoding.boolean(false))
            for column in columns { cells.appendBytes(try value(of: column, row)) }
        }
        if shown.isEmpty { cells.appendBytes(ValueCoding.boolean(false)) }
        return RowsResult(
            metadata: ResultMetadata(columns: ResultColumns(specifications)),
            rowCount: max(shown.count, 1),
            cells: cells.array
        )
    }

    private func value(of column: ColumnSchema, _ row: Row) throws(CQLError) -> [UInt8]? {
        switch column.kind {
        case .regular: return writesRows ? row.image.value(of: column) : nil
        case .static: return shownStatics.contains(column.id) ? statics.value(of: column) : nil
        case .partitionKey, .clustering:
            if let written = row.image.value(of: column) { return written }
            let key = partition + [Key.clustered] + (row.ending ?? [])
            let decoder = RowDecoder(table: table, slots: [column])
            do throws(MalformedBytes) {
                return try key.withView { (view) throws(MalformedBytes) -> [UInt8]? in
                    try decoder.enterPartition(view.prefix(partition.count))
                    if column.kind == .clustering {
                        guard row.ending != nil else { return nil }
                        try decoder.decodeKey(view, partitionLength: partition.count)
                    }
                    return decoder.values[0]?.array
                }
            } catch {
                throw CQLError(.server, "a key of \(table.name) can't be decoded: \(error)")
            }
        }
    }
}

extension WritePlan {
    /// Whether its condition is about a row, and not about static columns alone.
    fileprivate var asksAboutRow: Bool {
        switch condition {
        case .none: false
        case .exists, .notExists: !ConditionalWrite.isOfStaticsOnly(self)
        case .filters(let filters): filters.contains { $0.column.kind == .regular }
        }
    }
}
