// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Model

/// Where on the disk a partition is, for tools.
extension ShardStore {
    /// Names the SSTables that have something of a partition, and those that may and can't be read.
    ///
    /// - Parameters:
    ///   - partition: what its keys begin with.
    ///   - done: is called on the executor.
    package func findSSTables(
        of table: TableStore,
        having partition: [UInt8],
        done: @escaping @Sendable ([String]) -> Void
    ) {
        let token = partition.withView { Key.token(of: $0) }
        let candidates = table.sstables.filter { $0.mayHold(token) }
        let unreadable = table.unreadable.filter { file in file.ranges.contains { $0.contains(token) } }.map(\.path)
        guard !isClosed, !candidates.isEmpty else { return done(unreadable) }
        backgroundJobs += 1
        environment.background.execute { [self] in
            let found = candidates.filter { $0.has(partition) }.map(\.reader.path)
            executor.execute { [self] in
                done(found + unreadable)
                finishBackgroundJob()
            }
        }
    }
}

extension LiveSSTable {
    /// Whether it has an entry of a partition, as far as it can be read. May wait for the disk.
    fileprivate func has(_ partition: [UInt8]) -> Bool {
        let blocks = UncachedBlocks()
        return partition.withView { (partition) -> Bool in
            do throws(StorageError) {
                guard try reader.mayContain(partition: partition, through: blocks) else { return false }
                let cursor = SSTableCursor(reader, source: blocks)
                try cursor.seek(atOrAfter: partition)
                return cursor.isValid && Key.belongs(cursor.key, to: partition)
            } catch {
                return true
            }
        }
    }
}
