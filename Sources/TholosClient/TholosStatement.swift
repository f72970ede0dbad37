// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Client
internal import Synchronization

/// A prepared statement.
///
/// It is prepared again automatically if a node has forgotten it, or the schema has changed.
public struct TholosStatement: Sendable {
    fileprivate final class Latest: Sendable {
        /// With the `StatementCache.generation` at which it was prepared; nil if it has expired.
        let state: Mutex<(prepared: PreparedStatement, generation: Int?)>

        init(_ prepared: PreparedStatement, generation: Int) { state = Mutex((prepared, generation)) }
    }

    fileprivate let latest: Latest

    /// Has it prepared again before its next use.
    func expire() { latest.state.withLock { $0.generation = nil } }
}

/// A session's prepared statements, by keyspace and text.
package final class StatementCache: Sendable {
    private let backend: any SessionBackend
    private let statements: Mutex<BoundedCache<TholosStatement>> = Mutex(BoundedCache(capacity: 8 << 20))
    private let expiries: Atomic<Int> = Atomic(0)

    init(_ backend: any SessionBackend) { self.backend = backend }

    /// Grows whenever the schema may have changed.
    ///
    /// A statement's id does not depend on the types of its markers. So once any client has prepared it for a new table of the
    /// same name, the server would take values of the old types for those of the new ones.
    private var generation: Int { backend.changeCount + expiries.load(ordering: .relaxed) }

    /// Notes a schema change of this session, whose event comes only after its response.
    func notice(_ message: ResponseMessage) {
        if case .result(.schemaChange) = message.response { expireAll() }
    }

    /// Has each statement prepared again before its next use.
    package func expireAll() { expiries.add(1, ordering: .relaxed) }

    func statement(_ cql: String) async throws(TholosError) -> TholosStatement {
        let keyspace = backend.keyspace
        // Bytes, because strings are also equal if their literals differ in Unicode normalization.
        let key = Array((keyspace ?? "").utf8) + [0] + cql.utf8
        if let known = statements.withLock({ $0.value(for: key) }) { return known }
        let generation = generation
        let prepared = try await TholosError.translating { () async throws(ClientError) in
            try await backend.prepare(cql, keyspace: nil)
        }
        let statement = TholosStatement(latest: TholosStatement.Latest(prepared, generation: generation))
        let size = cql.utf8.count + 512 + 192 * (prepared.markers.count + prepared.columns.count)
        // A USE of another task may have come between.
        if backend.keyspace == keyspace { statements.withLock { $0.insert(statement, size: size, for: key) } }
        return statement
    }

    /// The statement as it is prepared for the present schema.
    func current(_ statement: TholosStatement) async throws(TholosError) -> PreparedStatement {
        let generation = generation
        let known = statement.latest.state.withLock { $0 }
        if known.generation == generation { return known.prepared }
        let fresh = try await TholosError.translating { () async throws(ClientError) in
            let fresh = try await backend.prepare(known.prepared.text, keyspace: known.prepared.keyspace)
            try known.prepared.requireTables(of: fresh.result)
            return fresh
        }
        statement.latest.state.withLock { $0 = (fresh, generation) }
        return fresh
    }
}
