// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// How a table changes other than by a write.
enum TableChange {
    /// It has another schema.
    case schema
    /// The same rows are in other SSTables or companions.
    case files
    /// A memtable has become SSTables.
    case flush(Memtable, to: [LiveSSTable])
    /// Rows have arrived in SSTables.
    case addedRows
    /// Rows have vanished with their SSTables, so that older versions may show again.
    case lostRows
}

/// Only this file outdates what a table has derived from its rows. A new cache gets a line in `noteWrite` and in `outdate`.
extension TableStore {
    /// Runs what adds or removes rows without a write.
    func apply(_ change: TableChange, by body: () -> Void) {
        freezeStates()
        body()
        outdate(after: change)
    }

    /// Call it before an entry is written. The memtable's postings tell `deadTerms` and `firstTerms`.
    @inline(__always)
    func noteWrite(_ key: ByteView, _ value: ByteView) throws(MalformedBytes) {
        if !openStates.isEmpty { freezeStates(at: key.leadingWord()) }
        if let active { active.undo?.save(key, value, of: active) }
        segmentCounts?.noteWrite(Key.token(of: key))
        summaries?.moment = nil
        tombstoneRuns.noteWrite(key, value)
        rowVersions?.noteWrite(at: Key.token(of: key))
        writeStamps?.noteWrite(at: Key.token(of: key))
        if !wordViews.isEmpty { for view in wordViews { try view.noteWrite(key, value, in: self) } }
    }

    func outdate(after change: TableChange) {
        outdateRowCaches(after: change)
        outdateFileCaches(after: change)
        outdateTermCaches(after: change)
        outdateWordViews(after: change)
    }

    /// These describe the merge of all sources, and so outlast flushes and compactions.
    private func outdateRowCaches(after change: TableChange) {
        switch change {
        case .schema:
            rowAnswers = nil
            tombstoneRuns.removeAll()
        case .files, .flush: break
        case .addedRows, .lostRows:
            (segmentCounts, writeStamps) = (nil, nil)
            summaries?.moment = nil
            tombstoneRuns.removeAll()
        }
        // If the rows were not meant to go, or their tokens come back to this node, a repair has to bring them.
        if case .lostRows = change { changes.forget() }
    }

    private func outdateFileCaches(after change: TableChange) {
        switch change {
        case .schema: break
        case .flush(let memtable, let written):
            rowVersions?.noteChangeOfAll()
            for state in frozenStates?.all ?? [] { state.noteFlush(of: memtable, to: written) }
        case .files, .addedRows, .lostRows:
            rowVersions?.noteChangeOfAll()
            (lastingFacts, compactionRoom, wideRangeCounts) = (nil, nil, [:])
            summaries?.noteFiles(of: self)
        }
    }

    private func outdateTermCaches(after change: TableChange) {
        switch change {
        case .schema:
            termReaders = [:]
            firstTerms.removeAll()
            deadTerms.removeAll()
        case .files: firstTerms.removeAll()
        // Only a deferred row gives the file postings that the memtable lacked.
        case .flush(let memtable, _): if memtable.postings?.deferred.queue.isEmpty != true { deadTerms.removeAll() }
        case .addedRows, .lostRows:
            firstTerms.removeAll()
            deadTerms.removeAll()
        }
    }

    private func outdateWordViews(after change: TableChange) {
        switch change {
        case .schema: wordViews.removeAll { view in !schema.indexes.contains { $0.id == view.index.id } }
        case .files: for view in wordViews { view.noteFiles(self) }
        case .flush: for view in wordViews { view.noteFlush(self) }
        // They have noted the new files, whose rows mask the older ones.
        case .addedRows: break
        case .lostRows: for view in wordViews { view.startOver(self) }
        }
    }
}
