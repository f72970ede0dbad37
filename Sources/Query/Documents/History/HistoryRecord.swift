// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Model
internal import Node

/// A row of `$history`: one write of one document, or a change of the catalog (docs/formats/documents.md).
struct HistoryRecord: Sendable {
    enum Kind: Int32, Sendable {
        case insert, update, replace, delete
        /// `details` has the fields of its event.
        case other
    }

    /// Timestamp (8), group (16) and index in the group (4).
    static let orderSize: Int = 28

    /// Orders the records of a database: `orderSize` bytes, then `id`.
    let position: [UInt8]
    let kind: Kind
    /// The collection's `TableSchema.id`, and its name at the time.
    let table: UUID
    let collection: String
    let before: Document?
    let after: Document?
    /// For a write of a transaction, its `lsid` and `txnNumber`; for a row with a TTL, its `expiry`.
    let details: Document?
    /// For an insert into a capped collection, its `DocumentRow.position`.
    let cappedPosition: Int64?
    /// Whether it is of a CQL table, and whether that had masked columns.
    let isRow: Bool
    let wasMasked: Bool
    /// When it was written, in milliseconds since 1970. Records of release 0.2.0 have only the hybrid clock's time.
    let wallTime: Int64

    init(position: [UInt8], stored: Document) throws(DocumentError) {
        guard position.count >= Self.orderSize, case .int32(let number)? = stored["k"], let kind = Kind(rawValue: number),
            case .binary(_, let bytes)? = stored["t"], let table = bytes.withView({ UUID($0) })
        else { throw DocumentError(.internalError, "a row of the history is damaged; run 'tholos admin scrub'") }
        (self.position, self.kind, self.table, collection) = (position, kind, table, stored["c"]?.asString ?? "")
        (before, after, details) = (stored["b"]?.asDocument, stored["a"]?.asDocument, stored["d"]?.asDocument)
        cappedPosition = stored["n"]?.asExactInt64
        let masked: Bool? = stored["m"]?.asBool
        (isRow, wasMasked) = (masked != nil, masked == true)
        wallTime = (stored["w"]?.asExactInt64 ?? position.withView { $0.loadBigEndian(0, as: Int64.self) }) / 1000
    }

    var time: Int64 { position.withView { $0.loadBigEndian(0, as: Int64.self) } }
    /// The document's partition key.
    var id: [UInt8] { Array(position.dropFirst(Self.orderSize)) }
}

/// Gives a history row its position as its only term.
struct HistoryExtractor: TermExtractor {
    static let definition: [UInt8] = [0x81]

    func extract(cell: ByteView, partitionKey: ByteView, into terms: inout TermList) {
        guard cell.count >= TrackedKeyspace.historyTimeOffset + HistoryRecord.orderSize else { return }
        terms.bytes.append(cell.dropFirst(TrackedKeyspace.historyTimeOffset).prefix(HistoryRecord.orderSize))
        terms.append(partitionKey)
    }
}

extension RowMutation {
    /// Adds the history row of a write, if the collection's database is tracked.
    ///
    /// - Parameters:
    ///   - group: of a transaction's write. The commit replaces its timestamp.
    ///   - wallTime: `Node.wallTime`.
    ///   - key: the document's whole key.
    mutating func record(
        _ kind: HistoryRecord.Kind,
        before: Document?,
        after: Document?,
        details: Document? = nil,
        position: Int64? = nil,
        group: (id: [UInt8], index: Int)? = nil,
        wallTime: Int64,
        besides key: [UInt8],
        in collection: Collection
    ) {
        guard let history = collection.history else { return }
        record(
            kind,
            before: before,
            after: after,
            details: details,
            position: position,
            group: group,
            wallTime: wallTime,
            besides: key,
            of: collection.table,
            in: history
        )
    }

    /// The same for a table that may be gone.
    mutating func record(
        _ kind: HistoryRecord.Kind,
        before: Document?,
        after: Document?,
        details: Document? = nil,
        position: Int64? = nil,
        group: (id: [UInt8], index: Int)? = nil,
        wallTime: Int64,
        besides key: [UInt8],
        of table: TableSchema,
        in history: TableSchema
    ) {
        var order: ByteWriter = ByteWriter(capacity: HistoryRecord.orderSize)
        order.appendBigEndian(timestamp)
        if let group {
            // The rows of a table are numbered in each partition, and two tables may have one partition key.
            let halves: [[UInt8]] = [group.id, table.collection == nil ? group.id + table.id.bytes : group.id]
            for (seed, id) in halves.enumerated() { order.appendBigEndian(id.withView { Checksum.xxh3($0, seed: UInt64(seed)) }) }
        } else {
            // Two collections may have one `_id`, and write it at one time.
            order.appendUUID(table.id)
        }
        order.appendBigEndian(UInt32(truncatingIfNeeded: group?.index ?? 0))
        var stored: DocumentBuilder = DocumentBuilder(capacity: 176 + (before?.size ?? 0) + (after?.size ?? 0))
        // The first field puts the timestamp at `historyTimeOffset`.
        stored.append("p", .binary(subtype: 0, order.array))
        stored.append("k", .int32(kind.rawValue))
        stored.append("t", .binary(subtype: 4, table.id.bytes))
        stored.append("c", .string(table.name))
        stored.append("w", .int64(wallTime))
        if table.collection == nil { stored.append("m", .bool(!table.masks.isEmpty)) }
        if let before { stored.append("b", .document(before)) }
        if let after { stored.append("a", .document(after)) }
        if let details { stored.append("d", .document(details)) }
        if let position { stored.append("n", .int64(position)) }
        var rowKey: ByteWriter = ByteWriter(capacity: key.count + 64)
        key.withView { rowKey.append($0.prefix($0.count - 1)) }
        Key.appendComponent(order.view, type: .blob, descending: false, to: &rowKey)
        rowKey.append(Key.endRow)
        putCell(stored.finish(), at: rowKey.view, in: history)
    }
}

extension Value {
    /// A time of the hybrid clock as a BSON timestamp, whose increment counts microseconds.
    init(clusterTime time: Int64) {
        self = .timestamp(seconds: UInt32(clamping: time / 1_000_000), increment: UInt32(clamping: time % 1_000_000))
    }

    /// An increment that no time has counts as the end of its second.
    var asClusterTime: Int64? {
        guard case .timestamp(let seconds, let increment) = self else { return nil }
        return Int64(seconds) * 1_000_000 + Int64(min(increment, 999_999))
    }
}
