// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model
internal import Node
internal import Storage

/// A span of time in which a node's full `WriteJournal` may omit the writes to a table, or add up its increments.
struct JournalGap: Sendable, Equatable {
    private static let version: UInt8 = 1
    private static let extensionStep: Int64 = 10_000_000

    let host: UUID
    let storageID: UUID
    let keyspace: String
    let table: String
    /// The first and the last arrival, in microseconds since 1970.
    var start: Int64
    var end: Int64
    /// The most by which a timestamp is older than its arrival, since clients may choose it.
    var lag: Int64

    /// The smallest gaps that cover an entry; nil if none may.
    static func needed(for entry: JournalEntry, host: UUID) -> [Self]? {
        guard let lag = entry.isCounter ? 0 : entry.lagIfOmittable else { return nil }
        return entry.tables.map { table in
            Self(
                host: host,
                storageID: table.storageID,
                keyspace: table.keyspace,
                table: table.name,
                start: entry.arrival,
                end: entry.arrival,
                lag: lag
            )
        }
    }

    /// Both gaps must be of one node.
    func covers(_ other: Self) -> Bool {
        storageID == other.storageID && start <= other.start && end >= other.end && lag >= other.lag
    }

    func widened(by factor: Int64) -> Self {
        var gap = self
        gap.end += factor * Self.extensionStep
        gap.lag *= factor
        return gap
    }

    /// Keeps one gap for each node and table.
    func merge(into gaps: inout [Self]) {
        guard let index = gaps.firstIndex(where: { $0.host == host && $0.storageID == storageID }) else { return gaps.append(self) }
        gaps[index].start = min(gaps[index].start, start)
        gaps[index].end = max(gaps[index].end, end)
        gaps[index].lag = max(gaps[index].lag, lag)
    }

    /// No omitted write that followed a missed change has an older timestamp. Nil if there is no such write.
    func oldestLateTimestamp(in schema: Schema) -> Int64? {
        guard schema.table(storageID: storageID) == nil,
            let time = schema.table(keyspace, table)?.options.lineage.absentNodes[host], time < end
        else { return nil }
        return max(time, start) &- lag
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
