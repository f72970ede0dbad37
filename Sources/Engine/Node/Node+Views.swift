// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Model
internal import Storage

extension Node {
    /// Has the shards' updates of views written by this node.
    func serveViews() {
        for index in shards.indices {
            shards[index].store.views.write = { [weak self] update, done in
                guard let self else { return done(false) }
                write(update, from: shards[index], done: done)
            }
            shards[index].store.views.haveReplicas = { [weak self] keyspace in
                guard let view = self?.coordinator?.view, !view.isAlone else { return false }
                return view.placement(of: keyspace).map { $0.factors.total > 1 } ?? false
            }
        }
    }

    /// Fills views that lack rows of their tables, in the background, and from now on those that are made. Once the node
    /// knows its cluster.
    package func buildViews() { viewBuilder.start(self) }

    /// Writes to views what follows from writes to their tables on `shard`. On its executor, where `done` is called:
    /// with false if a replica may not have it, nor a hint for it.
    func write(_ update: ViewUpdate, from shard: Shard, done: @escaping @Sendable (Bool) -> Void) {
        let pieces = pieces(of: update, shard.store)
        guard !pieces.isEmpty else { return done(true) }
        let finish = { @Sendable (failure: ViewFailure?) in shard.run { _ in done(failure == nil) } }
        // A row that stays where it was in its only view.
        if pieces.count == 1 { return write(pieces[0], from: shard, done: finish) }
        let gate = Countdown<ViewFailure>(pieces.count, done: finish)
        for piece in pieces { write(piece, from: shard) { gate.finish($0) } }
    }

    private struct ViewFailure: Sendable {}

    /// Rows of one partition of a view that follow from one partition of its table.
    private struct Piece: Sendable {
        let keyspace: String
        let token: Token
        /// As of `ViewUpdate.Row`.
        let base: Token?
        let mutation: [UInt8]
    }

    /// Whether an update takes a row out of a view. That goes to all replicas: a node that replaces a lost one never sees the old
    /// row, and so could not take it out of the replica that the lost one was paired with.
    private static func removesRow(_ value: [UInt8]) -> Bool {
        value.withView { view in
            guard let row = try? RowFragment(view) else { return false }
            return row.isStrict ? row.liveness?.isTakenBack == true : row.deletion != nil
        }
    }

    /// An update by partitions, without views that were dropped since.
    private func pieces(of update: ViewUpdate, _ store: ShardStore) -> [Piece] {
        struct Place: Hashable {
            let view: UUID
            let token: Token
            let base: Token?
        }
        var order: [Place] = []
        var rows: [Place: [ViewUpdate.Row]] = [:]
        for row in update.rows {
            let token = row.key.withView { Key.token(of: $0) }
            let place = Place(view: row.view, token: token, base: Self.removesRow(row.value) ? nil : row.base)
            if rows[place] == nil { order.append(place) }
            rows[place, default: []].append(row)
        }
        // Each has to fit into a record of its replicas' commit logs.
        let sizeMax = min(options.commitLog.segmentSize / 8, 1 << 20)
        return order.flatMap { place -> [Piece] in
            guard let view = store.table(storageID: place.view)?.schema else { return [] }
            return ViewUpdate.mutations(of: rows[place] ?? [], sizeMax: sizeMax).map {
                Piece(keyspace: view.keyspace, token: place.token, base: place.base, mutation: $0)
            }
        }
    }

    private func write(
        _ piece: Piece,
        from shard: Shard,
        done: @escaping @Sendable (ViewFailure?) -> Void
    ) {
        if let coordinator, !coordinator.view.isAlone, coordinator.view.placement(of: piece.keyspace) != nil {
            let write = { @Sendable (base: Token?, done: @escaping @Sendable (Bool) -> Void) in
                coordinator.write(
                    piece.mutation,
                    token: piece.token,
                    in: piece.keyspace,
                    .any,
                    owner: shard,
                    base: base,
                    settles: true
                ) { done($0 == .success) }
            }
            // Who has been away for too long to get hints needs a repair, and keeps nothing from the others.
            return write(piece.base) { isWritten in
                if isWritten { return done(nil) }
                write(nil) { done($0 ? nil : ViewFailure()) }
            }
        }
        self.shard(of: piece.token).run { owner in
            piece.mutation.withView { view in
                owner.store.write(view) { error in
                    // A view that was dropped since wants nothing more.
                    if case .unknownTable = error { return done(nil) }
                    done(error == nil ? nil : ViewFailure())
                }
            }
        }
    }
}
