// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
package import Model
package import Node
internal import Storage

/// Reads a table of the whole cluster as mutations, which keep timestamps, TTLs, tombstones and counter cells.
package struct RowExport: Sendable {
    /// The entries of a key range.
    package struct Page: Sendable {
        package var mutation: [UInt8]
        /// The number of live rows.
        package var rowCount: Int
        /// The key at which the next page starts; nil after the last.
        package var next: [UInt8]?
    }

    /// The key at which the first page starts.
    package static let start: [UInt8] = KeyBounds(.all).lower
    /// A page is one turn of a shard, so these bound the delay of other requests.
    private static let bytesMax: Int = 256 << 10
    /// A lone node pays no round trip for a page.
    private static let loneBytesMax: Int = 48 << 10
    private static let workMax: Int = 4096

    /// Whether pages have the tombstones that may be purged, which still hide rows until they are.
    package var includesPurgeable: Bool = false
    /// The pages end with this token.
    package var lastToken: Token = .max

    private let node: Node
    private let table: TableSchema
    private let level: Consistency

    /// If the keyspace asks for more replicas than there are nodes, `level` needs at most those that exist.
    package init(_ table: TableSchema, at level: Consistency, on node: Node) {
        self.node = node
        self.table = table
        self.level = level
    }

    /// Reads the page that starts at `key`, which has at least a token.
    ///
    /// A page may be empty before the table ends.
    package func page(from key: [UInt8]) async throws(ProxyError) -> Page {
        var page: Page = try await node.retrying { read(from: key, at: level, done: $0) }
        if page.next?.withView({ Key.token(of: $0) > lastToken }) == true { page.next = nil }
        return page
    }

    /// Whether the table has neither rows nor tombstones, at a majority if `level` cannot be met.
    package func isEmpty() async throws(ProxyError) -> Bool {
        var next: [UInt8]? = Self.start
        while let key = next {
            let page: Page = try await node.retrying(preferring: level) { read(from: key, at: $0, done: $1) }.value
            guard page.mutation.isEmpty else { return false }
            next = page.next
        }
        return true
    }

    private func read(from key: [UInt8], at level: Consistency, done: @escaping @Sendable (Result<Page, ProxyError>) -> Void) {
        let token = key.withView { Key.token(of: $0) }
        let shard = node.shard(of: token)
        let request = ReadRequest(
            storageID: table.storageID,
            bounds: KeyBounds(lower: key, upper: KeyBounds(TokenRange(.min, lastToken)).upper),
            rowsMax: Self.workMax,
            bytesMax: node.proxy.isAlone ? Self.loneBytesMax : Self.bytesMax,
            workMax: Self.workMax,
            now: includesPurgeable ? 0 : node.environment.clock.secondsSinceEpoch(),
            timeout: (node.coordinator?.options.rangeTimeout ?? 0) / 1000
        )
        shard.executor.yield {
            guard let coordinator = node.proxy.coordinator(of: table.keyspace, on: shard) else {
                if let own = ReplicaSource(interleavedOn: node) {
                    return own.read(request, of: table) { result in done(result.flatMap { page(of: $0, request) }) }
                }
                return shard.store.read({ () throws(ProxyError) in try page(of: shard, request, at: token) }, done: done)
            }
            coordinator.read(request, of: table, token: token, in: table.keyspace, level, owner: shard, lost: []) { result in
                done(result.mapError { .replicaRead($0) }.flatMap { page(of: $0, request) })
            }
        }
    }

    private func page(of shard: Shard, _ request: ReadRequest, at token: Token) throws(ProxyError) -> Page {
        guard let store = shard.store.table(storageID: table.storageID) else { throw .tableDropped }
        var run = ReplicaRead.Run(request)
        let shardEnd = ReplicaService.cut(&run, at: token, to: shard)
        do throws(StorageError) {
            let result = try ReplicaRead.read(run, of: store)
            return Page(mutation: result.mutation, rowCount: result.rowCount, next: result.horizon.map { $0 + [0] } ?? shardEnd)
        } catch {
            throw .storage(error)
        }
    }

    private func page(of answers: MergedAnswers, _ request: ReadRequest) -> Result<Page, ProxyError> {
        let run = AnswerMerge.cut(ReplicaRead.Run(request).unlimited, to: answers.horizon)
        return Result { () throws(StorageError) in try ReplicaRead.read(run, of: answers.memtable, table) }
            .map { Page(mutation: $0.mutation, rowCount: $0.rowCount, next: answers.horizon.map { $0 + [0] }) }
            .mapError { .storage($0) }
    }
}
