// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Environment
package import Model
package import Node
package import Storage

extension Node {
    /// The masks of a saved table and of its later forms, dropped ones too: a restore must not show what was masked since.
    package func masks(restoring saved: TableSchema) -> ColumnMasks {
        let present = [schema.table(id: saved.id), schema.table(saved.keyspace, saved.name)].compactMap { $0 }
        let forms = predecessors.all(namedAs: saved) + present
        var masks = saved.masks
        for index in forms.indices.dropFirst(forms.firstIndex { $0.id == saved.id } ?? 0) where !forms[index].masks.isEmpty {
            let form = forms[index]
            // If the table went on, this form has the last word only on the columns that it lost.
            let next = forms[(index + 1)...].first { $0.id == form.id }
            let lost = next?.droppedColumns.filter { !saved.droppedColumns.contains($0) }.map(\.name)
            // The columns of a primary key may have been renamed.
            let keys = Array(zip(saved.partitionKey + saved.clustering, form.partitionKey + form.clustering))
            let namesakes = saved.columns.compactMap { column in form.column(column.name).map { (column, $0) } }
            for (column, known) in keys + namesakes where known.type.description == column.type.description {
                guard let mask = form.masks.byColumn[known.id], lost?.contains(known.name) != false else { continue }
                masks.byColumn[column.id] = mask
                masks.secret = form.masks.secret
            }
        }
        return masks
    }

    /// The schema after a plan, with the tokens that its new colocated keyspaces would get now.
    package func placedSchema(of plan: RestorePlan) async -> Schema {
        guard let member else { return plan.schema }
        let placed: [SchemaEdit] = await completion { [edits = plan.edits] done in
            member.control.execute { done(member.gossip.load(member).choosingTokens(for: edits)) }
        }
        return placed.reduce(into: plan.schema) { if case .putKeyspace = $1 { $0.apply($1, version: $0.version) } }
    }

    /// Puts a snapshot back into its table; `done` is called with how many SSTables came. In a cluster each node does so for
    /// itself, with what it has and still owns.
    ///
    /// A missing table is made with the same ids of columns and indexes: the files go by them.
    package func restore(_ snapshot: SnapshotFacts, done: @escaping @Sendable (Result<Int, RestoreError>) -> Void) {
        environment.reading.execute { [self] in
            let contents: SnapshotContents
            do throws(SnapshotError) { contents = try snapshots.contents(of: snapshot) } catch {
                return done(.failure(RestoreError(error)))
            }
            let old = contents.table
            guard old.view == nil else { return done(.failure(.ofView(old.qualifiedName))) }
            changeSchema { [random = environment.random] (schema) throws(RestoreError) -> [SchemaEdit] in
                var plan = RestorePlan(into: schema) { UUID(random: random.next(), random.next()) }
                plan.add(snapshot: old)
                if plan.translations.allSatisfy(plan.canLink) { return try plan.checkedEdits() }
                throw RestoreError("\(old.qualifiedName) has changed, so it cannot take the snapshot's files")
            } done: { [self] result in
                switch result.map({ $0.table(id: old.id) }) {
                case .failure(let error): done(.failure(.cause(of: error)))
                case .success(nil): done(.failure(RestoreError("\(old.qualifiedName) was dropped meanwhile")))
                case .success(let table?):
                    guard let member, table.purging.isByRepair else { return putBack(contents, into: table, done: done) }
                    member.forgetProofs(of: table) { [self] error in
                        if let error { return done(.failure(RestoreError(StorageError.file(error)))) }
                        putBack(contents, into: table, done: done)
                    }
                }
            }
        }
    }

    /// Keeps repairs from freeing a table's tombstones for a week: other nodes may yet restore the rows that they hide.
    package func keepRestoredTombstones(of table: TableSchema) async throws(RestoreError) {
        guard let member, table.purging.isByRepair else { return }
        let error: FileError? = await completion { member.forgetProofs(of: table, pause: 7 * 86_400_000_000, done: $0) }
        if let error { throw RestoreError(StorageError.file(error)) }
    }
}

/// Repeats the idempotent requests of backups and restores. A timeout or an overload must not end a job of hours.
extension Node {
    typealias RetriedCompletion<Value> = @Sendable (Result<Value, ProxyError>) -> Void

    /// Runs a request, and repeats it with backoff after timeouts and overloads.
    func retrying<Value: Sendable>(
        attempts: Int = 9,
        _ request: (@escaping RetriedCompletion<Value>) -> Void
    ) async throws(ProxyError) -> Value {
        var attempt = 0
        while true {
            let result: Result<Value, ProxyError> = await completion(of: request)
            let delay: UInt64 = 100_000_000 << attempt
            attempt += 1
            guard case .failure(let error) = result, [.overloaded, .timeout].contains(error.kind), attempt < attempts else {
                return try result.get()
            }
            await completion { done in environment.background.schedule(after: delay) { done(()) } }
        }
    }

    /// Runs a request at `level`, or else at `QUORUM`, and returns the level that it met.
    func retrying<Value: Sendable>(
        preferring level: Consistency,
        _ request: (Consistency, @escaping RetriedCompletion<Value>) -> Void
    ) async throws(ProxyError) -> (value: Value, level: Consistency) {
        // A node that hangs would cost each request a timeout, until gossip marks it down.
        let isAnyHung = coordinator.map { $0.peers.silentNodes.contains(where: $0.peers.isAlive) } ?? false
        if !isAnyHung, let value: Value = try? await retrying(attempts: 2, { request(level, $0) }) { return (value, level) }
        return (try await retrying { request(.quorum, $0) }, .quorum)
    }
}
