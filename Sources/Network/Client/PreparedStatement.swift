// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import CQLProtocol
package import Model
internal import Synchronization

/// A prepared statement and its values: a part of a batch.
package struct BoundStatement: Sendable {
    package let statement: PreparedStatement
    package let values: BoundValues

    package init(_ statement: PreparedStatement, _ values: BoundValues) {
        self.statement = statement
        self.values = values
    }
}

/// A statement that the server has prepared. When the server forgets it, it is prepared again
/// without the caller noticing.
package final class PreparedStatement: Sendable {
    /// The statement's text.
    package let text: String
    /// The keyspace of its unqualified names; nil for the connection's.
    package let keyspace: String?
    private let state: Mutex<PreparedResult>

    package init(text: String, keyspace: String?, result: PreparedResult) {
        self.text = text
        self.keyspace = keyspace
        self.state = Mutex(result)
    }

    /// What the server knows it by, and its markers and columns.
    package var result: PreparedResult { state.withLock { $0 } }

    /// The bind markers.
    package var markers: [ColumnSpecification] { result.bind.columns.columns }

    /// The columns of the rows it yields; none for a statement that yields no rows.
    package var columns: [ColumnSpecification] { result.result.columns.columns }

    /// Whether the statement, prepared again, is for the same tables.
    private func hasTables(of other: PreparedResult) -> Bool {
        let known = result
        let (tables, otherTables) = (Self.tables(of: known), Self.tables(of: other))
        // What has neither markers nor columns doesn't tell. Servers give it another id in another keyspace.
        if tables.isEmpty, otherTables.isEmpty { return known.id == other.id }
        return tables.elementsEqual(otherTables) { $0 == $1 }
    }

    /// The table of each marker, and that of the rows, of which there may be more columns by now.
    private static func tables(of result: PreparedResult) -> [(keyspace: String, table: String)] {
        (result.bind.columns.columns + result.result.columns.columns.prefix(1)).map { ($0.keyspace, $0.table) }
    }

    /// Refuses the result of preparing it again if that is for other tables.
    package func requireTables(of other: PreparedResult) throws(ClientError) {
        guard hasTables(of: other) else {
            throw ClientError(CQLError(.invalid, "the keyspace changed since the statement was prepared; prepare it again"))
        }
    }

    /// Takes the result of preparing it again.
    ///
    /// - Throws: `unprepared` if a marker has another type, since values that are bound already would be misread.
    package func replace(_ other: PreparedResult) throws(ClientError) {
        try requireTables(of: other)
        for (old, new) in zip(markers, other.bind.columns.columns) where old.type != new.type {
            let sentence = "the type of \(old.name) changed since the statement was prepared, to \(new.type); prepare it again"
            throw ClientError(CQLError(.unprepared(other.id), sentence))
        }
        state.withLock { $0 = other }
    }

    /// Takes the columns that the server says have changed.
    func update(_ metadata: ResultMetadata) {
        guard let id = metadata.newMetadataID else { return }
        state.withLock {
            $0.resultMetadataID = id
            $0.result = ResultMetadata(columns: metadata.columns)
        }
    }

    /// Whether a statement's text only reads, and so may be executed twice.
    package static func reads(_ text: String) -> Bool {
        text.utf8.drop { $0 <= 0x20 }.prefix(6).elementsEqual("SELECT".utf8) { $0 & 0xDF == $1 }
    }

    /// The token of the partition that `values` name; nil when they don't name one whole.
    package static func token(_ bind: BindMetadata, _ values: BoundValues) -> Token? {
        let indices = bind.partitionKeyIndices
        guard !indices.isEmpty, !values.isNamed else { return nil }
        return values.withCursor { cursor in
            if indices.count == 1 {
                for _ in 0..<indices[0] { _ = cursor.next() }
                guard case .value(let view)? = cursor.next()?.value else { return nil }
                return Token(partitionKey: view)
            }
            var parts = [ByteView?](repeating: nil, count: indices.count)
            var index: UInt16 = 0
            while let (_, value) = cursor.next() {
                if let place = indices.firstIndex(of: index), case .value(let view) = value {
                    parts[place] = view
                }
                index += 1
            }
            var key = ByteWriter()
            for part in parts {
                guard let part, part.count <= Int(UInt16.max) else { return nil }
                key.appendBigEndian(UInt16(truncatingIfNeeded: part.count))
                key.append(part)
                key.append(0)
            }
            return Token(partitionKey: key.view)
        }
    }
}
