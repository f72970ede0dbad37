// SPDX-License-Identifier: Apache-2.0

import Access
import AdminProtocol
import Bytes
import CQL
internal import Documents
import Model
internal import Node
import Storage
import Synchronization

/// One run of `toppartitions`: samples this node's reads and writes for a while, and finds its largest partitions.
struct TopPartitionSearch {
    /// Each sampling takes memory on every shard, and time from every request.
    private static let samplingsMax: Int = 4
    private static let capacityMax: Int = 1024
    private static let millisecondsMax: Int = 3_600_000
    /// In characters; the rest of a key is not shown.
    private static let keyLengthMax: Int = 200

    private let context: AdminContext
    private let tables: [TableSchema]
    private let milliseconds: Int
    private let count: Int
    private let capacity: Int

    /// Tables that are named need SELECT; of the others, only those are shown that the role may read.
    static let dataNeeds: NodeCommand.DataNeeds = { arguments in
        guard let keyspace = arguments.text("keyspace") else { return (.select, []) }
        return (.select, arguments.texts("tables").map { .table(keyspace: keyspace, name: $0) })
    }

    init(_ arguments: AdminArguments, _ context: AdminContext) throws(AdminFailure) {
        self.context = context
        milliseconds = try Self.number("milliseconds", in: 0...Self.millisecondsMax, arguments) ?? 10_000
        count = try Self.number("count", in: 1...Self.capacityMax, arguments) ?? 10
        capacity = max(count, try Self.number("capacity", in: 1...Self.capacityMax, arguments) ?? 256)
        let privileges: Privileges = context.node.privileges(of: arguments.principal)
        let names: [String] = arguments.texts("tables")
        var allowed: [TableSchema] = []
        for table in try context.tables(keyspace: arguments.text("keyspace"), names: names) {
            // The keys of these tables repeat the keys and indexed values of others, which have their own permissions.
            let isInternal: Bool = table.isHiddenFromCQL || QueryProcessor.systemSchema.table(id: table.id) != nil
            if !isInternal, Self.mayShowKeys(of: table, to: privileges, in: context.node.schema) {
                allowed.append(table)
            } else if !names.isEmpty {
                let reason: String = isInternal ? "it is an internal table" : "the role lacks SELECT or UNMASK on it"
                throw AdminFailure(
                    .badRequest,
                    "the keys of \(AdminService.quoted(table.qualifiedName)) cannot be shown: \(reason)"
                )
            }
        }
        tables = allowed
    }

    static func mayShowKeys(of table: TableSchema, to privileges: Privileges, in schema: Schema) -> Bool {
        privileges.allows(table.masks.isEmpty ? .select : [.select, .unmask], on: table.governing(in: schema))
    }

    private static func number(_ name: String, in range: ClosedRange<Int>, _ arguments: AdminArguments) throws(AdminFailure) -> Int?
    {
        guard let text = arguments.text(name) else { return nil }
        guard let number = Int(text), range.contains(number) else {
            let expected: String = "a whole number from \(range.lowerBound) to \(range.upperBound)"
            throw AdminFailure(.badRequest, "\(name): expected \(expected), got \(AdminService.quoted(text))")
        }
        return number
    }

    func run() async throws(AdminFailure) -> TopPartitionList {
        var list: TopPartitionList = TopPartitionList(milliseconds: milliseconds)
        if milliseconds > 0 { (list.reads, list.writes) = try await sample() }
        list.largest = await largest()
        return list
    }

    private func sample() async throws(AdminFailure) -> (reads: [TopPartitionList.Frequent], writes: [TopPartitionList.Frequent]) {
        defer { context.monitoring.samplings.wrappingSubtract(1, ordering: .relaxed) }
        guard context.monitoring.samplings.wrappingAdd(1, ordering: .relaxed).newValue <= Self.samplingsMax else {
            throw AdminFailure(
                .unavailable,
                "\(Self.samplingsMax) samplings are running, which is the limit; retry when one has ended"
            )
        }
        let ids: [UUID] = tables.map(\.storageID)
        var samplers: [PartitionSampler] = []
        for shard in context.node.shards {
            samplers.append(
                await shard.perform { [capacity] in PartitionSampler(ids.compactMap($0.store.table), capacity: capacity) }
            )
        }
        await context.wait(milliseconds: milliseconds)
        var (reads, writes): ([FrequentPartitions.Entry], [FrequentPartitions.Entry]) = ([], [])
        // A partition belongs to one shard, so no two entries are of the same.
        for (shard, sampler) in zip(context.node.shards, samplers) {
            await shard.perform { _ in sampler.stop() }
            reads += sampler.reads.entries
            writes += sampler.writes.entries
        }
        return (top(reads), top(writes))
    }

    private func top(_ entries: [FrequentPartitions.Entry]) -> [TopPartitionList.Frequent] {
        entries.sorted { ($0.count, $1.error) > ($1.count, $0.error) }.prefix(count).compactMap { entry in
            guard let table = tables.first(where: { $0.storageID == entry.storageID }) else { return nil }
            let key: String = Self.text(of: entry.partition, in: table)
            return TopPartitionList.Frequent(
                keyspace: table.keyspace,
                table: table.name,
                key: key,
                count: entry.count,
                error: entry.error
            )
        }
    }

    /// Adds up what each SSTable records of its own largest partitions.
    private func largest() async -> [TopPartitionList.Large] {
        var found: [(table: TableSchema, partition: [UInt8], bytes: Int, rows: Int)] = []
        for table in await NodeCondition.measure(tables, on: context.node) {
            let sizes: [PartitionSize] = table.metrics.data.files.values.flatMap(\.statistics.largestPartitions)
            found += Dictionary(grouping: sizes, by: \.partition).map { partition, parts in
                (table.schema, partition, parts.reduce(0) { $0 + $1.byteCount }, parts.reduce(0) { $0 + $1.rowCount })
            }
        }
        found.sort { $0.bytes != $1.bytes ? $0.bytes > $1.bytes : $0.partition.lexicographicallyPrecedes($1.partition) }
        return found.prefix(count).map { table, partition, bytes, rows in
            .init(keyspace: table.keyspace, table: table.name, key: Self.text(of: partition, in: table), bytes: bytes, rows: rows)
        }
    }

    /// The key as `getendpoints` takes it, or a document's `_id` as JSON.
    ///
    /// A key that the sampler has cut is named by its token.
    static func text(of partition: [UInt8], in table: TableSchema) -> String {
        let keys: KeyText = KeyText(table: table)
        guard let key = (partition + [Key.staticRow]).withView({ try? keys.decode($0) }) else {
            return "(a long key with the token \(partition.withView { Key.token(of: $0) }))"
        }
        let text: String =
            DocumentID.text(key, in: table)
            ?? key.partition.map { part in part.value.withView { part.type.display($0) } }.joined(separator: ":")
        return text.count <= keyLengthMax ? text : text.prefix(keyLengthMax) + "…"
    }
}
