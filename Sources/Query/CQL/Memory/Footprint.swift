// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Environment
internal import Model

/// Estimates of the memory that statements and their values take, in bytes, from measurements of the heap.
enum Footprint {
    private static let statement: Int = 2048
    /// A token in the syntax tree and in the plan, or an element of a collection that is taken apart.
    static let token: Int = 100
    /// A column of a result, or one that `INSERT JSON` sets.
    static let column: Int = 200
    /// A key range of a read, without the bytes of its bounds.
    static let keyRange: Int = 180
    /// A reader with its buffers, without its columns.
    static let reader: Int = 2048
    /// A literal is in the text, in the syntax tree and in the plan.
    static let textCopies: Int = 3

    /// That of a planned statement, without its text and its readers.
    static func of(_ parsed: ParsedStatement, _ planned: Planner.Output) -> Int {
        let changes: Int =
            switch planned.plan {
            case .write(let plan): plan.regular.count
            case .batch(let batch): batch.writes.reduce(0) { $0 + $1.regular.count }
            case .transaction(let plan):
                plan.writes.reduce(0) { $0 + $1.regular.count } + plan.rows.reduce(0) { $0 + $1.columns.count }
            case .select, .other: 0
            }
        return statement + max(token * parsed.tokenCount, column * changes) + column * planned.result.count
            + token * parsed.markers.count + planned.result.encodedCount + planned.bind.columns.encodedCount
    }

    /// The same before a text is parsed; it stops counting above `limit`.
    static func of(text: String, limit: Int) -> Int {
        var text: String = text
        return text.withUTF8 { bytes in
            let view: ByteView = ByteView(UnsafeRawBufferPointer(bytes))
            var lexer: Lexer = Lexer(view)
            var (size, hasJSON): (Int, Bool) = (statement, false)
            while size <= limit, let next = try? lexer.next(), next.kind != .endOfText {
                size += token
                if next.kind == .word {
                    // JSON, fromJson and from_json.
                    hasJSON = hasJSON || bytes[next.start..<next.end].suffix(4).elementsEqual("json".utf8) { $0 | 0x20 == $1 }
                } else if hasJSON {
                    size += of(json: view[next.start..<next.end])
                }
            }
            return size
        }
    }

    /// What `INSERT JSON` adds to a batch's plan: each sets all columns of its table, however short its text is.
    static func ofJSONColumns(in statement: Statement, _ schema: Schema, keyspace: String?) -> Int {
        if case .explain(let explained, _) = statement { return ofJSONColumns(in: explained, schema, keyspace: keyspace) }
        if case .transaction(let transaction) = statement {
            let reads: Int = transaction.selects.reduce(0) { size, select in
                size + column
                    * (schema.table(select.table.keyspace?.name ?? keyspace ?? "", select.table.name.name)?.columns.count ?? 0)
            }
            let batch: BatchStatement = BatchStatement(kind: .logged, using: UsingClause(), members: transaction.writes)
            return reads + ofJSONColumns(in: .batch(batch), schema, keyspace: keyspace)
        }
        guard case .batch(let batch) = statement else { return 0 }
        return batch.members.reduce(0) { size, member in
            guard case .insert(let insert) = member, case .json = insert.source,
                let table = schema.table(insert.table.keyspace?.name ?? keyspace ?? "", insert.table.name.name)
            else { return size }
            return size + column * table.columns.count
        }
    }

    /// That of the elements of the collections, `IN` lists and JSON texts among a request's values.
    static func ofElements(in values: BoundValues, for statement: PreparedStatement) -> Int {
        let markers: [ColumnSpecification] = statement.bind.columns.columns
        var size: Int = 0
        values.forEach { index, name, value in
            guard case .value(let bytes) = value, bytes.count >= 4 else { return }
            // A name may stand for any marker, so its value counts as a collection if it can be one.
            let marker: ColumnSpecification? = name == nil && index < markers.count ? markers[index] : nil
            switch marker?.type {
            case .list, .set, .map, nil:
                let count: Int = Int(bytes.loadBigEndian(0, as: UInt32.self))
                if count <= bytes.count / 4 { size += token * count }
            default: if marker?.name == "[json]" { size += of(json: bytes) }
            }
        }
        return size
    }

    private static func of(json: ByteView) -> Int { token * json.buffer.count { $0 == UInt8(ascii: ",") } }
}

extension StatementMemory {
    /// Shorter texts take so little that they are counted only when they are planned.
    private static let longTextMin: Int = 16 << 10

    /// Reserves what it takes to parse and plan a text.
    func reserve(parsing text: String) throws(CQLError) -> MemoryReservation? {
        guard text.utf8.count >= Self.longTextMin else { return nil }
        try charge(text.utf8.count / 4)
        return try reserve(Footprint.of(text: text, limit: budget.limit(of: .plans)) + footprint(ofText: text), for: .plans)
    }

    /// What a statement that is not prepared holds until its request ends.
    func footprint(ofUnprepared statement: PreparedStatement) -> Int { statement.planSize + footprint(ofText: statement.text) }

    /// A completion that holds the memory of such a statement, unless it is of a usual size.
    func holding(
        unprepared statement: PreparedStatement,
        _ completion: @escaping QueryProcessor.Completion
    ) throws(CQLError) -> QueryProcessor.Completion {
        let size: Int = footprint(ofUnprepared: statement)
        return size < 2 * Self.countedMin ? completion : try holding(size, for: .plans, completion)
    }

    /// It is capped, so that the size of a value does not depend on the node's memory.
    private func footprint(ofText text: String) -> Int {
        let size: Int = Footprint.textCopies * text.utf8.count
        return size < Self.countedMin ? size : min(size, budget.limit(of: .plans) / 2)
    }

    /// A completion that holds the memory of a request's values and of their copies on the way to storage.
    func holding(
        _ statements: [(PreparedStatement, BoundValues)],
        _ completion: @escaping QueryProcessor.Completion
    ) throws(CQLError) -> QueryProcessor.Completion {
        let size: Int = statements.reduce(0) { $0 + $1.1.byteCount }
        guard size >= Self.countedMin else { return completion }
        // A unit goes to no commit log, and its loader reserves the memory for sorting it.
        if case .other(.bulk(let bulk)) = statements[0].0.plan, bulk.action == .load {
            return try holding(2 * size, for: .documents, completion)
        }
        let elements: Int = statements.reduce(0) { $0 + Footprint.ofElements(in: $1.1, for: $1.0) }
        // The cap lets any write of a valid size run, and leaves room for its mutations.
        let copies: Int = min(5 * size, budget.limit(of: .documents) / 4 * 3)
        return try holding(copies, for: .documents, holding(elements, for: .plans, completion))
    }

    /// The same for a write to several places, whose mutations may be much larger than its request.
    func holding(
        _ mutations: [ShardMutation],
        _ completion: @escaping QueryProcessor.Completion
    ) throws(CQLError) -> QueryProcessor.Completion {
        let size: Int = mutations.reduce(0) { $0 + $1.bytes.count }
        guard size >= Self.countedMin else { return completion }
        return try holding(min(2 * size, budget.limit(of: .documents) / 4), for: .documents, completion)
    }

    /// A completion that holds `size` bytes until it is released.
    private func holding(
        _ size: Int,
        for kind: MemoryBudget.Kind,
        _ completion: @escaping QueryProcessor.Completion
    ) throws(CQLError) -> QueryProcessor.Completion {
        Self.holding(try reserve(size, for: kind), completion)
    }

    static func holding(
        _ reservation: MemoryReservation?,
        _ completion: @escaping QueryProcessor.Completion
    ) -> QueryProcessor.Completion {
        guard let reservation else { return completion }
        return { outcome in withExtendedLifetime(reservation) { completion(outcome) } }
    }
}
