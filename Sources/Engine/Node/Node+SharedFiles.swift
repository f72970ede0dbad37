// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Model
internal import Storage

/// A file that several shards share, as after a join or a change of `num_shards`.
private struct SharedFile: Sendable {
    let table: UUID
    let number: UInt64
    let size: Int
    var shardCount: Int = 0
}

extension Node {
    /// Gives each shard its own part of the shared files, if the disk lacks the room to hold them all twice.
    ///
    /// A file goes only when all its shards are done with it. So they take one file at a time, and need room only for that.
    func splitSharedFiles(of tables: [UUID], done: @escaping @Sendable (StorageError?) -> Void) {
        mapShards { shard in
            tables.compactMap(shard.store.table(storageID:)).flatMap { table in
                shard.store.partlyLiveFiles(of: table).map { SharedFile(table: table.schema.storageID, number: $0, size: $1) }
            }
        } done: { [self] lists in
            var byNumber: [UInt64: SharedFile] = [:]
            for file in lists.joined() { byNumber[file.number, default: file].shardCount += 1 }
            // Those that other shards have left already free the most.
            let shared = byNumber.values.sorted { ($0.shardCount, $0.number) < ($1.shardCount, $1.number) }
            guard !shared.isEmpty else { return done(nil) }
            environment.background.execute { [self] in
                let free = (try? environment.fileSystem.freeSpace(files.root)) ?? .max
                guard shared.reduce(0, { $0 + $1.size }) > (free - options.store.diskReserve) / 2 else { return done(nil) }
                split(shared[...], done: done)
            }
        }
    }

    private func split(_ shared: ArraySlice<SharedFile>, done: @escaping @Sendable (StorageError?) -> Void) {
        guard let file = shared.first else { return done(nil) }
        onEachTable([file.table], { $0.rewrite([file.number], of: $1, done: $2) }) { [self] error in
            if let error { return done(error) }
            split(shared.dropFirst(), done: done)
        }
    }
}
