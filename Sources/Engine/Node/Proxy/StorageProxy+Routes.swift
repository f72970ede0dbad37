// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage
import Synchronization

extension StorageProxy {
    /// Returns when no crash can take back what reads of documents have shown. A cluster shows only what a majority has decided.
    package func makeReadsDurable() async throws(ProxyError) {
        if isAlone, let error = await completion(of: { node.whenDurable($0) }) { throw .storage(error) }
    }

    /// Whether `writeTogether` can save a sync for writes that compare-and-sets could make as well.
    package func savesSyncs(with options: UpdateOptions) -> Bool {
        writesTogether(with: options) && (!isAlone || options.durable || node.options.commitLog.sync == .group)
    }

    /// Whether a read may find some rows of a commit before a majority has all of it. A close waits for that.
    package var showsPartsOfCommits: Bool { !isAlone }

    /// Whether several partitions of collections can be written as one record.
    package var writesTogether: Bool { isAlone || isEnabled(.records) }

    /// Whether `writeTogether` is worth a try. It cannot report that only a majority has the write.
    package func writesTogether(with options: UpdateOptions) -> Bool { isAlone || writesTogether && options.commit != .all }

    /// Whether a cluster writes a table by records. Otherwise each partition has its own Paxos, and several need a group.
    ///
    /// Collections take the other routes only while the cluster is held at the previous feature level.
    func writesRecords(to table: TableSchema) -> Bool { table.collection != nil && isEnabled(.records) && !isAlone }

    /// The steps of a group always go through Paxos.
    func writesRecords(of update: some PartitionUpdate) -> Bool { !update.managesLocks && writesRecords(to: update.table) }

    /// Whether a latch of a row's partition would probably keep other writes waiting.
    package func isContended(_ key: [UInt8]) -> Bool { node.commits.contention.covers(key) }

    package func noteContention(at key: [UInt8]) { node.commits.contention.note(key) }
}
