// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Model
internal import Storage

/// The row of a document, a claim or a receipt, as it was read.
struct DocumentRow: Sendable {
    /// The most bytes of an encoded `_id`, which is a partition key.
    static let idSizeMax = 32_768

    /// Nil if there is none, or it was deleted.
    private(set) var document: Document?
    /// The timestamp of the document or of its deletion; 0 if there is neither.
    private(set) var version: Int64 = 0
    /// The retryable insert that wrote the document, and its timestamp.
    private(set) var origin: (attempt: Attempt, timestamp: Int64)?
    /// In a capped collection, the number of the document's insert.
    private(set) var position: Int64 = 0

    init(_ fragment: ByteView, knownVersion: Int64?) throws(DocumentError) {
        do throws(MalformedBytes) {
            var bytes: ByteView?
            defer { if let bytes, version != knownVersion { document = Document(record: bytes) } }
            var row = try RowFragment(fragment)
            version = row.deletion?.timestamp ?? 0
            while let cell = try row.nextCell() {
                guard row.deletion?.covers(cell.timestamp) != true else { continue }
                version = max(version, cell.timestamp)
                guard cell.flags.hasValue else { continue }
                if cell.column == CollectionTables.documentColumn {
                    bytes = cell.value
                } else if cell.column == CollectionTables.positionColumn {
                    if cell.value.count == 8 { position = cell.value.loadBigEndian(0, as: Int64.self) }
                } else {
                    origin = Attempt(origin: cell.value).map { ($0, cell.timestamp) }
                }
            }
        } catch {
            throw DocumentError(.internalError, "a stored row is damaged: \(error); run 'tholos admin scrub'")
        }
    }

    /// - Parameter knownVersion: a version whose document the caller does not need; it is left nil then.
    init(_ fragment: [UInt8]?, knownVersion: Int64? = nil) throws(DocumentError) {
        guard let fragment else { return }
        self = try fragment.withView { (view) throws(DocumentError) in try DocumentRow(view, knownVersion: knownVersion) }
    }

    /// A row of which only the document is known, as a query gives it.
    init(unversioned document: Document?) { self.document = document }

    var withoutDocument: DocumentRow {
        var row: DocumentRow = self
        row.document = nil
        return row
    }

    /// The document's bytes within a merged row fragment; nil if there is none.
    static func bytes(in fragment: ByteView) -> ByteView? { record(in: fragment).map { RecordKey.split($0).document } }

    /// The whole cell of that document, with its `RecordKey`.
    static func record(in fragment: ByteView) -> ByteView? {
        guard var row = try? RowFragment(fragment), let cell = try? row.nextCell(),
            cell.column == CollectionTables.documentColumn, cell.flags.hasValue, row.deletion?.covers(cell.timestamp) != true
        else { return nil }
        return cell.value
    }

    /// The timestamp of the document that `bytes(in:)` finds; 0 if the row has no cell.
    static func version(in fragment: ByteView) -> Int64 {
        guard var row = try? RowFragment(fragment), let cell = try? row.nextCell() else { return 0 }
        return cell.timestamp
    }

    /// The partition key of a document.
    static func id(of document: Document) -> [UInt8] { OrderedKey.encode(document["_id"] ?? .null) }

    /// Bytes that sort as a stored document does in its collection, and among equal keys of an index.
    static func naturalKey(of document: Document) -> [UInt8] {
        withExtendedLifetime(document) {
            document.recordKey.isEmpty ? id(of: document) : document.recordKey.array + id(of: document)
        }
    }

    /// The whole key of the row of a document or a claim.
    ///
    /// It has the bytes of `appendKey`, but takes one allocation instead of two.
    static func key(_ id: [UInt8]) -> [UInt8] {
        let token = id.withView { Token(partitionKey: $0) }
        return Array(unsafeUninitializedCapacity: 8 + id.count + id.count { $0 == 0 } + 3) { key, count in
            UnsafeMutableRawBufferPointer(key).storeBytes(of: token.biased.bigEndian, as: UInt64.self)
            count = 8
            func append(_ byte: UInt8) {
                key[count] = byte
                count += 1
            }
            for byte in id {
                append(byte)
                if byte == 0 { append(0xFF) }
            }
            append(0)
            append(Key.clustered)
            append(Key.endRow)
        }
    }

    static func appendKey(_ id: ByteView, to key: inout ByteWriter) {
        Key.appendPartition(id, to: &key)
        key.append(Key.clustered)
        key.append(Key.endRow)
    }
}

/// Builds the mutation of one conditional write.
struct RowMutation: ~Copyable {
    private var mutation: MutationWriter
    private var row: ByteWriter
    /// The table of the last row.
    private var storageID: UUID?
    /// Large documents, and where they belong in `mutation`: they are copied only once, into `bytes`.
    private var omitted: [(offset: Int, document: Document)] = []
    /// Of the rows that are added next.
    var timestamp: Int64
    private var now: Int64 { timestamp / 1_000_000 }

    /// - Parameter capacity: the bytes of the documents that it will get.
    init(timestamp: Int64, capacity: Int = 0) {
        self.timestamp = timestamp
        mutation = MutationWriter(capacity: capacity + 320)
        row = ByteWriter(capacity: capacity + 160)
    }

    /// Begins another mutation in the same memory.
    mutating func removeAll() {
        mutation.removeAll()
        storageID = nil
        omitted = []
    }

    var bytes: [UInt8] {
        guard !omitted.isEmpty else { return mutation.bytes.array }
        var (whole, start): ([UInt8], Int) = ([], 0)
        whole.reserveCapacity(omitted.reduce(mutation.bytes.count) { $0 + $1.document.size })
        for (offset, document) in omitted {
            whole.append(contentsOf: mutation.bytes.view[start..<offset].buffer)
            withExtendedLifetime(document) { whole.append(contentsOf: document.bytes.buffer) }
            start = offset
        }
        whole.append(contentsOf: mutation.bytes.view.dropFirst(start).buffer)
        return whole
    }

    /// - Parameter lifetime: in seconds; 0 keeps the row.
    mutating func put(
        _ document: Document,
        origin: Attempt? = nil,
        position: Int64? = nil,
        at key: [UInt8],
        in table: TableSchema,
        lifetime: UInt32 = 0
    ) {
        key.withView { put(document, origin: origin, position: position, at: $0, in: table, lifetime: lifetime) }
    }

    /// - Parameter recordID: takes the place of the document's own.
    mutating func put(
        _ document: Document,
        origin: Attempt?,
        recordID: Int64? = nil,
        position: Int64? = nil,
        at key: ByteView,
        in table: TableSchema,
        lifetime: UInt32 = 0
    ) {
        let (timestamp, expiry) = (timestamp, lifetime == 0 ? 0 : now + Int64(lifetime))
        RowEncoder.begin(liveness: Liveness(timestamp: timestamp, ttl: lifetime, expiry: expiry), to: &row)
        let missing: Int = document.size < RowMerge.largeSizeMin ? 0 : document.size
        let recordID = recordID ?? document.recordID
        let isWhole = missing == 0 && recordID == nil
        let cell = Cell(
            column: CollectionTables.documentColumn,
            flags: lifetime == 0 ? [] : .expiring,
            timestamp: timestamp,
            ttl: lifetime,
            localTime: expiry,
            value: isWhole ? document.bytes : .empty
        )
        RowEncoder.append(cell, base: timestamp, to: &row)
        if !isWhole {
            // A cell ends with the length of its value.
            row.truncate(to: row.count - 1)
            row.appendVarint(document.size + (recordID == nil ? 0 : RecordKey.size))
            if missing == 0 { row.append(document.bytes) }
        }
        extendLifetime(document)
        let valueEnd: Int = row.count
        if let recordID { RecordKey.append(recordID, to: &row) }
        origin?.withOrigin { RowEncoder.append($0, of: CollectionTables.originColumn, to: &row) }
        if let position {
            CappedCollection.bytes(of: position).withView { RowEncoder.append($0, of: CollectionTables.positionColumn, to: &row) }
        }
        let tailSize: Int = row.count - valueEnd
        add(key, table, missing: missing)
        if missing > 0 { omitted.append((mutation.bytes.count - tailSize, document)) }
    }

    /// Adds a row that exists only as long as its one cell does.
    ///
    /// - Parameters:
    ///   - value: appends the cell's `size` bytes.
    ///   - key: appends the row's key.
    mutating func putCell(size: Int, in table: TableSchema, value: (inout ByteWriter) -> Void, key: (inout ByteWriter) -> Void) {
        RowEncoder.begin(liveness: nil, base: timestamp, to: &row)
        let cell = Cell(column: CollectionTables.documentColumn, flags: [], timestamp: timestamp, value: .empty)
        RowEncoder.append(cell, base: timestamp, to: &row)
        // A cell ends with the length of its value.
        row.truncate(to: row.count - 1)
        row.appendVarint(size)
        let end = row.count + size
        value(&row)
        invariant(row.count == end, "a cell has the size that it announces")
        key(&row)
        if storageID != table.storageID { mutation.begin(table: table.storageID) }
        storageID = table.storageID
        mutation.add(key: row.view.dropFirst(end), value: row.view.prefix(end))
        row.removeAll(keepingAtMost: 2 << 20)
    }

    mutating func delete(at key: [UInt8], in table: TableSchema) {
        RowEncoder.begin(liveness: nil, deletion: Deletion(timestamp: timestamp, localTime: now), to: &row)
        key.withView { add($0, table) }
    }

    private mutating func add(_ key: ByteView, _ table: TableSchema, missing: Int = 0) {
        if storageID != table.storageID { mutation.begin(table: table.storageID) }
        storageID = table.storageID
        mutation.add(key: key, value: row.view, missing: missing)
        row.removeAll(keepingAtMost: 2 << 20)
    }
}
