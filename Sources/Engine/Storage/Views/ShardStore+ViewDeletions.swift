// SPDX-License-Identifier: Apache-2.0

internal import Environment
package import Model

/// What was deleted from materialized views, in ranges that a node has lost.
extension ShardStore {
    /// One step at a time reads so much, in entries and in bytes.
    private static let stepWorkMax = 1_000
    private static let stepBytesMax = 64 << 10
    private static let handoverTriesMax = 5
    private static let handoverRetryDelay: UInt64 = 1_000_000_000

    /// Writes what is known here of deleted rows of a view to those who own the rows now.
    ///
    /// It may be that no other replica of the view has heard that a row is gone, and none asks a node for a range that it has
    /// lost. Live rows stay here: others may have deleted them meanwhile, and purged that.
    ///
    /// - Parameter ranges: what isn't this node's any more.
    package func handOnDeletions(
        of view: UUID,
        in ranges: [TokenRange],
        done: @escaping @Sendable (StorageError?) -> Void
    ) {
        handOnDeletions(of: view, in: ranges.common(with: spans)[...], from: nil, done: done)
    }

    private func handOnDeletions(
        of view: UUID,
        in ranges: ArraySlice<TokenRange>,
        from key: [UInt8]?,
        tries: Int = 1,
        done: @escaping @Sendable (StorageError?) -> Void
    ) {
        guard let range = ranges.first, let write = views.write else { return done(nil) }
        let bounds = KeyBounds(range)
        var run = ReplicaRead.Run(
            bounds: KeyBounds(lower: key ?? bounds.lower, upper: bounds.upper),
            bytesMax: Self.stepBytesMax,
            workMax: Self.stepWorkMax,
            now: environment.clock.secondsSinceEpoch()
        )
        run.omitsLive = true
        read { [self, run] () throws(StorageError) -> ReplicaRead.Result? in
            guard !isClosed else { throw .stopped }
            return try table(storageID: view).map { (view) throws(StorageError) in try ReplicaRead.read(run, of: view) }
        } done: { [self] result in
            let found: ReplicaRead.Result
            switch result {
            case .failure(let error): return done(error)
            // It was dropped.
            case .success(nil): return done(nil)
            case .success(let read?): found = read
            }
            write(ViewUpdate(forAllReplicas: found.mutation, partSizeMax: viewPartSizeMax)) { [self] isWritten in
                guard isWritten else {
                    guard tries < Self.handoverTriesMax else { return done(.deletionsNotHandedOn) }
                    return executor.schedule(after: Self.handoverRetryDelay) { [self] in
                        handOnDeletions(of: view, in: ranges, from: key, tries: tries + 1, done: done)
                    }
                }
                let rest = found.horizon == nil ? ranges.dropFirst() : ranges
                // Others have the shard in between.
                executor.execute { [self] in
                    handOnDeletions(of: view, in: rest, from: found.horizon.map { $0 + [0] }, done: done)
                }
            }
        }
    }
}
