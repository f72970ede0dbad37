// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Node

/// A term of a unique index, as a row of the index's table of claims.
struct Claim: Hashable, Sendable {
    /// A `PlainKey` charges no `Work`, so it is only for documents up to this size.
    static let plainSizeMax: Int = 16 << 10

    let index: Collection.Index
    let term: [UInt8]

    static func all(of document: Document, in index: Collection.Index) throws(DocumentError) -> [Claim] {
        var key: ByteWriter = ByteWriter(capacity: 128)
        if document.size <= plainSizeMax,
            withExtendedLifetime(document, { index.plainKey?.append(of: document.bytes, to: &key) }) == true
        {
            return [Claim(index: index, term: key.array)]
        }
        return try index.definition.terms(of: document).map { Claim(index: index, term: $0.bytes) }
    }

    static func == (a: Claim, b: Claim) -> Bool { a.index === b.index && a.term == b.term }

    func hash(into hasher: inout Hasher) { term.withUnsafeBytes { hasher.combine(bytes: $0) } }

    /// The key of its row. A long term is replaced by its hash, behind a byte that no term starts with.
    var key: [UInt8] { DocumentRow.key(term.count <= 256 ? term : [0] + SecureHash.sha256.hash(term)) }

    var row: RowKey? { index.claims.map { RowKey($0, key) } }
}

extension Claim {
    /// A claim as it is stored.
    struct Holder: Sendable {
        let owner: [UInt8]
        let version: Int64
        /// The version of the claim's own row.
        let renewed: Int64

        init?(_ row: DocumentRow) {
            guard let stored = row.document, case .binary(_, let owner)? = stored["owner"] else { return nil }
            self.owner = owner
            version = stored["version"]?.asExactInt64 ?? 0
            renewed = row.version
        }

        static func document(owner: [UInt8], version: Int64) -> Document {
            var builder = DocumentBuilder(capacity: 48 + owner.count)
            builder.append("owner", .binary(subtype: 0, owner))
            builder.append("version", .int64(version))
            return builder.finish()
        }
    }
}
