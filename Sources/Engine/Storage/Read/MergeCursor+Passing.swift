// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// Passing over what a read needn't see: what a deletion hides, and deletions that hide nothing.
extension MergeCursor {
    /// Moves a source on, past what a deletion of another source hides or what is deleted anyway; false
    /// if it has to be moved step by step.
    func passOver(_ index: Int) throws(StorageError) -> Bool {
        if case .memtable(let cursor, _) = sources[index] {
            guard isInDeletedRun, !emitsDeletions, !isReversed else { return false }
            limitToOthers(index)
            let limit = passLimit.count > 0 ? passLimit.view : nil
            guard let passed = cursor.next(passingDeletedAt: now, below: limit) else { return false }
            cost.tombstones += passed
            return true
        }
        guard case .sstable(let cursor, _) = sources[index], let rule = passRule(index, cursor), isLimitAhead else { return false }
        if isReversed {
            cost.tombstones += try cursor.previous(passing: rule, above: passLimit.view)
        } else {
            let hasLimit = passLimit.count > 0
            cost.tombstones += try cursor.next(passing: rule, below: hasLimit ? passLimit.view : nil)
        }
        passedSource = index
        return true
    }

    /// What a source may pass over, up to `passLimit`; nil for nothing.
    private func passRule(_ index: Int, _ cursor: SSTableCursor) -> PassRule? {
        let shadow = Deletion.stronger(partitionDeletion, rangeDeletion)
        if let shadow, PassRule.writtenBy(shadow.timestamp).passes(cursor.block) {
            // As far as the deletion is open for certain: to the next entry of its source.
            setLimit(toPartition: true)
            if shadow == partitionDeletion { return .writtenBy(shadow.timestamp) }
            guard let owner = open.firstIndex(where: { $0 == shadow }) else { return nil }
            // The file's own deletion ends at a marker, whose block is not passed.
            if owner != index { tightenLimit(to: owner) }
            return .writtenBy(shadow.timestamp)
        }
        guard isInDeletedRun, !emitsDeletions else { return nil }
        limitToOthers(index)
        return .deleted(partitions: !isReversed, now: now)
    }

    /// Whether the limit is yet to come. It is the current key where another source has still to move on from that, and, backward,
    /// behind a static row where it is the first of the partition's other rows.
    private var isLimitAhead: Bool {
        guard passLimit.count > 0 else { return true }
        let order = passLimit.view.compare(keyBeforePass.view)
        return isReversed ? order < 0 : order > 0
    }

    /// Makes the limit that of what a source may pass over among deletions. They hide nothing that is one itself: so it is where
    /// another source has something.
    func limitToOthers(_ index: Int) {
        setLimit(toPartition: false)
        for other in sources.indices where other != index { tightenLimit(to: other) }
    }

    /// Makes the limit the end of the read, or also of the partition.
    private func setLimit(toPartition: Bool) {
        passLimit.removeAll()
        if isReversed {
            passLimit.append(lower)
            guard toPartition else { return }
            tighten { $0.append(Key.clustered) }
        } else {
            passLimit.append(upper)
            guard toPartition else { return }
            tighten { $0.append(Key.clustered + 1) }
        }
    }

    /// Brings the limit nearer, to a place in the partition.
    private func tighten(_ appendEnding: (inout ByteWriter) -> Void) {
        spare.removeAll()
        spare.append(partition.view)
        appendEnding(&spare)
        tightenLimit(to: spare.view)
    }

    /// Brings the limit nearer, to where a source stands.
    private func tightenLimit(to source: Int) {
        if heads[source].isOpen {
            if sources[source].isValid { tightenLimit(to: sources[source].key) }
        } else {
            withFirstKey(of: source) { tightenLimit(to: $0) }
        }
    }

    private func tightenLimit(to key: ByteView) {
        let order = key.compare(passLimit.view)
        guard isReversed ? order > 0 : (order < 0 || passLimit.count == 0) else { return }
        passLimit.removeAll()
        passLimit.append(key)
    }

    /// Takes note of what is open in a source that has passed over entries, the deletion of the whole partition included.
    func synchronize(_ index: Int) throws(StorageError) {
        passedSource = nil
        if case .sstable(let cursor, _) = sources[index], cursor.hasPassedPartitions {
            cursor.hasPassedPartitions = false
            do throws(StorageError) {
                let deletion = try sources[index].partitionDeletion(of: partition.view)
                partitionDeletion = Deletion.stronger(partitionDeletion, deletion)
            } catch {
                resumeKey = keyBeforePass.array
                throw error
            }
        }
        setOpen(nil, at: index)
        if sources[index].isValid, Key.belongs(sources[index].key, to: partition.view) {
            setOpen(sources[index].openDeletion, at: index)
            if isReversed, let marker = try marker(at: index) { setOpen(marker.after, at: index) }
        }
        refreshRangeDeletion()
    }
}
