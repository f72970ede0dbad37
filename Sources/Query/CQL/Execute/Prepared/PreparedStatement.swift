// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Bytes
internal import Model
internal import Node
import Synchronization

/// A statement that is parsed and planned: prepared by a client, or on its way once.
package final class PreparedStatement: Sendable {
    let id: StatementID
    let text: String
    /// The keyspace for unqualified names when it was prepared.
    let keyspace: String?
    /// The state of the schema that it was planned with, or a later one with the same tables.
    private let validEpoch: Atomic<UInt64>
    let statement: Statement
    let plan: StatementPlan
    /// Of `EXPLAIN`: the read or write that follows the keyword.
    let explained: PreparedStatement?
    let bind: BindMetadata
    /// The names of `:name` markers by index; nil for `?`.
    let markerNames: [String?]
    let result: ResultColumns
    /// The user-defined types that it was planned with, if it selects.
    private let types: UserTypes
    /// The short way of a read of one row, for each shard, or one for a statement that is on its way once; empty for other
    /// statements.
    private let pointReaders: ShardReaders<PointReader>
    /// The short path of a read of a range of rows; nil for other statements.
    let slice: PreparedSlice?
    /// The short paths are not metered, so they take only requests whose values have at most so many bytes.
    let shortPathSizeMax: Int
    /// The most bytes of a row that they give.
    private let answerMax: Int
    /// Nil if rows need no room.
    private let memory: StatementMemory?
    /// The estimated bytes of its syntax tree and its plan.
    let planSize: Int
    private let otherResults = Atomic(false)
    /// The same SELECT for roles without UNMASK, once one has run it.
    let masked = AtomicLazyReference<PreparedStatement>()

    init(
        text: String,
        keyspace: String?,
        epoch: UInt64,
        parsed: ParsedStatement,
        planned: Planner.Output,
        readerCount: Int,
        answerMax: Int,
        memory: StatementMemory? = nil,
        explained: PreparedStatement? = nil,
        retypedColumns: [ColumnSchema] = []
    ) {
        self.explained = explained
        self.text = text
        self.keyspace = keyspace
        validEpoch = Atomic(epoch)
        statement = parsed.statement
        plan = planned.plan
        bind = planned.bind
        markerNames = parsed.markers.map(\.name)
        result = planned.result
        types = planned.types
        self.answerMax = answerMax
        self.memory = memory
        planSize = Footprint.of(parsed, planned) + (explained?.planSize ?? 0)
        let types = planned.bind.columns.columns.lazy.map(\.type)
        shortPathSizeMax = types.contains(where: \.hasDecimal) ? 4 << 10 : types.contains(where: \.isComposed) ? 128 << 10 : .max
        var short: SelectPlan?
        if case .select(let plan) = planned.plan, text.utf8.count <= 64 << 10, plan.hasSimpleKeys,
            plan.table.options.transactionalMode != .full
        {
            short = plan
        }
        // Only the general path warns.
        if case .select(let select) = parsed.statement, select.bypassesCache { short = nil }
        if let short, PointReader.isPossible(short) {
            pointReaders = ShardReaders(count: readerCount)
            slice = nil
        } else {
            pointReaders = ShardReaders(count: 0)
            slice = short.flatMap { PreparedSlice($0, readerCount: readerCount) }
        }
        id = PreparedStatement.id(text, parsed.statement.isQualified ? nil : keyspace, retypedColumns)
    }

    /// The id follows what clients send: they take no other one when they prepare again, after a restart, a `USE` or a `DROP`
    /// and `CREATE` of the table. They also keep serializing for the old types, so a new type must give a new id.
    private static func id(_ text: String, _ keyspace: String?, _ retypedColumns: [ColumnSchema]) -> StatementID {
        var writer = ByteWriter(capacity: text.utf8.count + 64)
        writer.append(utf8: keyspace ?? "")
        writer.append(0)
        writer.append(utf8: text)
        for column in retypedColumns {
            writer.append(utf8: "\0\(column.name) \(column.type.withoutUserTypes)")
            for name in column.type.nestedFieldNames { writer.append(utf8: "\0\(name)") }
        }
        return StatementID(Checksum.xxh3Wide(writer.view))
    }

    /// The estimated bytes that it takes in a cache, once `readerCount` shards have read rows for it.
    func footprint(readerCount: Int) -> Int {
        let readers: Int = isPointRead || slice != nil ? readerCount * (Footprint.reader + Footprint.column * result.count) : 0
        let size: Int = planSize + Footprint.textCopies * text.utf8.count + readers
        // Roles without UNMASK get a second plan.
        return if case .select(let plan) = plan, !plan.table.masks.isEmpty { 2 * size } else { size }
    }

    /// The latest state of the schema for which it is known to hold.
    var epoch: UInt64 { validEpoch.load(ordering: .relaxed) }

    /// Whether it needn't be planned anew for another state of the schema, since its tables are the same there. Most changes
    /// are of other tables.
    func holds(in schema: Schema) -> Bool {
        let areSame =
            switch plan {
            // What is selected may be of types that the table doesn't have.
            case .select(let plan): schema.has(plan.table) && types == UserTypes(of: plan.table.keyspace, in: schema)
            case .write(let plan): schema.has(plan.table)
            case .batch(let plan): plan.writes.allSatisfy { schema.has($0.table) }
            case .transaction, .other: false
            }
        if areSame { validEpoch.store(schema.epoch, ordering: .relaxed) }
        return areSame
    }

    func takesShortPath(_ values: BoundValues) -> Bool {
        shortPathSizeMax == .max || values.storage.withView { values.view(over: $0).bytes.count <= shortPathSizeMax }
    }

    /// Whether it reads one row by its whole key.
    var isPointRead: Bool { pointReaders.count > 0 }

    /// What reads the row on a shard, if `isPointRead`.
    func pointReader(on shard: Shard) -> PointReader { pointReader(onShard: shard.index) }

    /// The same for the shard's number.
    func pointReader(onShard index: Int) -> PointReader {
        let place = min(index, pointReaders.count - 1)
        return pointReaders[place] ?? makePointReader(at: place)
    }

    @inline(never)
    private func makePointReader(at place: Int) -> PointReader {
        guard case .select(let plan) = plan else { invariantFailure("a statement that reads no row has no reader") }
        return pointReaders.fill(place, with: PointReader(plan, answerMax: answerMax, memory: memory))
    }

    /// Whether its markers stand for the same as those of another plan, which clients may know.
    func binds(as other: PreparedStatement) -> Bool {
        id == other.id && bind.columns.identifier == other.bind.columns.identifier
    }

    /// Whether clients may know other columns than `result`: those from before a change of the table.
    var hasOtherResults: Bool { otherResults.load(ordering: .relaxed) }

    /// Whether a client knows the columns of the rows that it gets.
    ///
    /// - Parameter identifier: that of those it knows, which v4 doesn't say.
    func hasColumns(of identifier: ByteView?) -> Bool {
        guard let identifier else { return !hasOtherResults }
        return result.identifier.hasBytes(identifier)
    }

    /// Takes note of the columns that clients know from an older plan.
    func follow(_ older: PreparedStatement) {
        guard older.hasOtherResults || older.result.identifier != result.identifier else { return }
        otherResults.store(true, ordering: .relaxed)
    }
}

extension Statement {
    /// Whether each of its tables is named with the keyspace.
    fileprivate var isQualified: Bool {
        switch self {
        case .select(let select): select.table.keyspace != nil
        case .insert(let insert): insert.table.keyspace != nil
        case .update(let update): update.table.keyspace != nil
        case .delete(let delete): delete.table.keyspace != nil
        case .batch(let batch): batch.members.allSatisfy { $0.table.keyspace != nil }
        case .transaction(let transaction):
            (transaction.selects.map(\.table) + transaction.writes.map(\.table)).allSatisfy { $0.keyspace != nil }
        case .explain(let explained, _): explained.isQualified
        default: false
        }
    }
}

extension Schema {
    /// Whether a table is there, and as it was.
    fileprivate func has(_ table: TableSchema) -> Bool { self.table(table.keyspace, table.name) === table }
}
