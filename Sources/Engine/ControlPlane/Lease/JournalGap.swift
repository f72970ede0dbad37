// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model
internal import Storage

/// A span of time from which a node's full `WriteJournal` has discarded writes to a table. Only the table's replicas still have them.
struct JournalGap: Sendable, Equatable {
    private static let version: UInt8 = 1

    let host: UUID
    let storageID: UUID
    let keyspace: String
    let table: String
    /// The first and the last arrival, in microseconds since 1970.
    var start: Int64
    var end: Int64
    /// The most by which a timestamp was older than its arrival, since clients may choose it. `.max` if there is no bound.
    var lag: Int64

    /// The gaps that the deletion of a journal file leaves.
    static func all(in records: [KeptHint], host: UUID, counterLag: Int64) throws -> [Self] {
        var tables: [UUID: TableSchema] = [:]
        var gaps: [Self] = []
        for record in records {
            if let table = try record.definition() {
                tables[table.storageID] = table
                continue
            }
            var ids: [UUID] = []
            try MutationReader.forEachChecked(of: record.mutation) { id, _, _ in if ids.last != id { ids.append(id) } }
            let (lag, overflows) = record.since.subtractingReportingOverflow(
                try MutationReader.oldestTimestamp(in: record.mutation)
            )
            for table in ids.compactMap({ tables[$0] }) {
                Self(
                    host: host,
                    storageID: table.storageID,
                    keyspace: table.keyspace,
                    table: table.name,
                    start: record.since,
                    end: record.since,
                    lag: table.isCounter ? counterLag : overflows ? .max : max(lag, 0)
                ).merge(into: &gaps)
            }
        }
        return gaps
    }

    /// Keeps one gap for each node and table.
    func merge(into gaps: inout [Self]) {
        guard let index = gaps.firstIndex(where: { $0.host == host && $0.storageID == storageID }) else { return gaps.append(self) }
        gaps[index].start = min(gaps[index].start, start)
        gaps[index].end = max(gaps[index].end, end)
        gaps[index].lag = max(gaps[index].lag, lag)
    }

    /// No discarded write that followed a missed change has an older timestamp. Nil if there is no such write.
    func oldestLateTimestamp(in schema: Schema) -> Int64? {
        guard schema.table(storageID: storageID) == nil,
            let time = schema.table(keyspace, table)?.options.lineage.absentNodes[host], time < end
        else { return nil }
        return lag == .max ? .min : time &- lag
    }

    var warning: String {
        let times = [start, end].map { ValueCoding.int64($0 / 1000).withView(CQLType.timestamp.display) }
        return "\(keyspace).\(table) may still have data from before its last TRUNCATE or recreation: node \(host) missed that,"
            + " and its journal had no room for the writes from \(times[0]) to \(times[1])"
    }

    static func encode(_ gaps: [Self]) -> [UInt8] {
        var writer = ByteWriter()
        writer.append(version)
        for gap in gaps {
            writer.appendUUID(gap.host)
            writer.appendUUID(gap.storageID)
            for name in [gap.keyspace, gap.table] { Array(name.utf8).withView { writer.appendLengthPrefixed($0) } }
            for number in [gap.start, gap.end, gap.lag] { writer.appendBigEndian(number) }
        }
        return writer.array
    }

    static func decode(from reader: inout ByteReader) throws(MalformedBytes) -> [Self] {
        guard try reader.readByte() == version else { throw MalformedBytes(offset: 0, expected: "version \(version)") }
        var gaps: [Self] = []
        while !reader.isAtEnd {
            let gap = try Self(
                host: reader.readUUID(),
                storageID: reader.readUUID(),
                keyspace: String(cql: reader.readLengthPrefixed()),
                table: String(cql: reader.readLengthPrefixed()),
                start: reader.readBigEndian(),
                end: reader.readBigEndian(),
                lag: reader.readBigEndian()
            )
            gaps.append(gap)
        }
        return gaps
    }
}

extension KeptHint {
    /// The table that a journal record defines; nil for a write.
    func definition() throws -> TableSchema? {
        guard since == WriteJournal.definitionTime else { return nil }
        return try mutation.withView { view in
            var reader = ByteReader(view)
            return try TableSchema.decode(from: &reader)
        }
    }
}
