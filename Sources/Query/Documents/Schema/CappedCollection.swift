// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Cluster
internal import Model
internal import Node
internal import Storage

/// What a capped collection has beyond others: its limits, and a head that counts its documents (docs/internals/documents.md).
///
/// Each document has a *position*, the number of its insert. It is a cell of the document's row, with an index of its own.
struct CappedCollection: Sendable {
    static let indexID: UInt32 = 2
    /// As in MongoDB.
    static let sizeLimit: Int = 1 << 50
    private static let countLimit: Int = Int(Int32.max)

    let sizeMax: Int
    let countMax: Int
    /// The hidden table of the head. It is named like claims of the index of positions, so it is dropped and restored like those.
    let headTable: TableSchema

    /// Nil if the collection is not capped.
    init?(_ table: TableSchema, options: Document, in schema: Schema) throws(DocumentError) {
        guard table.isCapped else { return nil }
        guard let head = schema.table(table.keyspace, CollectionTables.claimsName(of: table, index: Self.indexID)) else {
            throw DocumentError.unreadable(try Namespace(database: table.keyspace, collection: table.name))
        }
        headTable = head
        // The transaction that has set the limits may still abort.
        let options = table.definitionMark?.ownsOptions == true ? Document() : options
        sizeMax = options["size"]?.asExactInt64.map(Int.init) ?? Self.sizeLimit
        countMax = options["max"]?.asExactInt64.map(Int.init) ?? .max
    }

    /// The options `size` and `max` of a collection, from the fields of a command that have these names.
    static func limits(_ arguments: Arguments, size sizeName: String, max countName: String) throws(DocumentError) -> Document {
        var limits: DocumentBuilder = DocumentBuilder()
        if let size = try arguments.integer(sizeName) {
            guard (1...sizeLimit).contains(size) else {
                throw DocumentError(.badValue, "\(arguments.owner).\(sizeName) must be between 1 and \(sizeLimit), got \(size)")
            }
            limits.append("size", .integer(size))
        }
        if let count = try arguments.integer(countName) {
            guard count <= countLimit else {
                throw DocumentError(.badValue, "\(arguments.owner).\(countName) must be at most \(countLimit), got \(count)")
            }
            limits.append("max", .integer(count > 0 ? count : countLimit))
        }
        return limits.finish()
    }

    /// Adds the column and the index of positions to the table of a new collection.
    ///
    /// The documents get their positions as record ids too, which orders equal index keys.
    static func addingPositions(to table: TableSchema) -> TableSchema {
        let id: UInt32 = CollectionTables.positionColumn
        let column: ColumnSchema = ColumnSchema(id: id, name: TableSchema.positionColumnName, type: .blob, kind: .regular)
        let index: IndexSchema = IndexSchema(
            id: indexID,
            name: "$\(indexID)",
            column: id,
            part: .whole,
            options: [IndexSchema.recordIDsOption: "true"],
            definition: PositionExtractor.definition
        )
        return table.changing(
            columns: table.columns + [column],
            nextColumnID: id + 1,
            indexes: table.indexes + [index],
            nextIndexID: indexID + 1
        )
    }

    /// A table without a head. The first write counts the documents.
    static func headTable(of table: TableSchema, id: UUID) -> TableSchema {
        CollectionTables.claims(of: table, index: indexID, id: id, isComplete: true)
    }

    /// A scan of the documents from one position on, up to and including another.
    static func scan(from first: Int64, through last: Int64? = nil, isReversed: Bool = false) -> OrderedScan {
        let range: KeyBounds = KeyBounds(lower: bytes(of: first), upper: last.map { bytes(of: $0 + 1) } ?? [])
        return OrderedScan(index: indexID, ranges: [range], isReversed: isReversed)
    }

    static func bytes(of position: Int64) -> [UInt8] { withUnsafeBytes(of: position.bigEndian) { Array($0) } }

    /// The documents of a page of such a scan.
    static func rows(of result: OrderedScanResult) throws(DocumentError) -> (rows: [DocumentRow], next: [UInt8]?) {
        guard case .page(let page) = result else { throw rebuilding }
        let rows: [DocumentRow] = try page.rows.map { (row) throws(DocumentError) in
            defer { extendLifetime(row) }
            return try DocumentRow(row.fragment, knownVersion: nil)
        }
        return (rows.filter { $0.document != nil }, page.next)
    }

    static func positionLost(in table: TableSchema) -> DocumentError {
        DocumentError(
            136,
            "the cursor's position in the capped collection \(table.keyspace).\(table.name) was overwritten; read faster, or raise "
                + "the collection's limits with collMod"
        )
    }

    static var rebuilding: DocumentError {
        DocumentError(.temporarilyUnavailable, "the insertion order of the capped collection is being rebuilt; try again")
    }

    static var refusedExpiry: DocumentError {
        DocumentError(.cannotCreateIndex, "a capped collection cannot have a TTL index; leave out expireAfterSeconds")
    }
}

/// Gives a document of a capped collection its position as its only term.
struct PositionExtractor: TermExtractor {
    static let definition: [UInt8] = [0x82]

    func extract(cell: ByteView, partitionKey: ByteView, into terms: inout TermList) {
        terms.bytes.append(cell)
        terms.append(partitionKey)
    }
}

extension TableSchema {
    /// The indexes of a collection that `listIndexes` shows.
    var listedIndexes: [IndexSchema] {
        indexes.filter {
            !isVectorIndex($0) && !$0.isSearchIndex && !$0.isSearchFilter && !$0.isRecordIndex
                && $0.definition != PositionExtractor.definition
        }
    }
}
