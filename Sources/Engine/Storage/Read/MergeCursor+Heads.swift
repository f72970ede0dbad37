// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// Where the sources of a merge stand, and how the next is found.
extension MergeCursor {
    // MARK: The start

    /// Moves whole files to their first entries, all of them by the same step before the next: they are the first `count` of
    /// `pending`. False when some have to wait for the disk.
    func seekFiles(_ count: Int) throws(StorageError) -> Bool {
        var left = count
        for step in SSTableCursor.SeekStep.allCases {
            var place = 0
            while place < left {
                if let error = takeStep(step, pending[place]) {
                    guard error == .wouldBlock else { throw error }
                    // The others say what they want too, so that all of it is read at once.
                    left -= 1
                    pending[place] = pending[left]
                } else {
                    place += 1
                }
            }
        }
        for index in pending[..<left] { noteHead(index, sources[index].currentKey) }
        return left == count
    }

    /// Takes a step of a file's seek, without counting references; gives the error with which it ends.
    private func takeStep(_ step: SSTableCursor.SeekStep, _ index: Int) -> StorageError? {
        guard let file = heads[index].file else { return nil }
        return file._withUnsafeGuaranteedRef { cursor in
            lower.withView { cursor.take(step, atOrAfter: $0) }
        }
    }

    /// Moves a source to where the read begins.
    func seek(_ index: Int) throws(StorageError) {
        if isReversed {
            try upper.withView { (key) throws(StorageError) in
                try sources[index].seek(before: key)
            }
        } else {
            try lower.withView { (key) throws(StorageError) in
                try sources[index].seek(atOrAfter: key)
            }
        }
    }

    /// What `unopenedWord` is since a file was opened.
    func leastUnopenedWord() -> UInt64 {
        var least = UInt64.max
        for head in heads where head.isLive && !head.isOpen { least = min(least, head.word) }
        return least
    }

    // MARK: The plain case

    // Rows of a file one behind the other, with nothing deleted: what is here does the same as the general path, without counting
    // references, and leaves the rest to it.

    /// Moves a source to its next entry, if that is in a memtable or the same block of a file, and the new head's word below `limit`. False, and
    /// nothing has changed, for any other step, and where a deletion may let the source pass over more.
    ///
    /// - Parameter limit: forward only; it is ignored backward.
    @inline(__always)
    func advanceInBlock(_ index: Int, below limit: UInt64) -> Bool {
        guard !isInDeletedRun, partitionDeletion == nil, rangeDeletion == nil else { return false }
        var word = heads[index].word
        guard let file = heads[index].file else {
            let key = heads[index].memtable?._withUnsafeGuaranteedRef { cursor in
                isReversed ? cursor.previousRow(sharing: commonCount) : cursor.nextRow(below: limit, from: commonCount, word: &word)
            }
            guard let key else { return false }
            heads[index].word = isReversed ? ~key.leadingWord(from: commonCount) : word
            heads[index].key = key
            return true
        }
        return file._withUnsafeGuaranteedRef { cursor in
            if isReversed {
                guard cursor.previousInBlock(sharing: commonCount) else { return false }
                heads[index].word = ~cursor.key.leadingWord(from: commonCount)
                heads[index].key = cursor.key
            } else {
                guard let key = cursor.nextInBlock(below: limit, from: commonCount, word: &word) else { return false }
                heads[index].word = word
                heads[index].key = key
            }
            return true
        }
    }

    /// The source with the next key and the least word of the others; nil when words alone don't tell, when that source isn't
    /// open yet, and when none is live.
    func nearestByWord() -> (index: Int, limit: UInt64)? {
        var nearest = -1
        // Behind the last open source there are only files that aren't open yet; `unopenedWord` stands for them.
        var (least, limit) = (UInt64.max, unopenedWord)
        for index in 0..<openEnd where heads[index].isLive {
            let word = heads[index].word
            if word < least {
                limit = min(limit, least)
                least = word
                nearest = index
            } else {
                limit = min(limit, word)
            }
        }
        guard nearest >= 0, least < limit, heads[nearest].isOpen else { return nil }
        return (nearest, limit)
    }

    /// The value at which a source stands.
    @inline(__always)
    func valueOfSource(_ index: Int) -> ByteView {
        guard let file = heads[index].file else {
            return heads[index].memtable?._withUnsafeGuaranteedRef { $0.value } ?? sources[index].value
        }
        return file._withUnsafeGuaranteedRef { $0.value }
    }

    // MARK: Comparing keys

    func beginsAsAll(_ key: ByteView) -> Bool {
        key.count >= commonCount
            && lower.withView { key.prefix(commonCount).equals($0.prefix(commonCount)) }
    }

    /// Whether a source's key comes before that of another, or is not known and could.
    @inline(__always)
    func comesBefore(_ index: Int, _ other: Int) -> Bool {
        if heads[index].word != heads[other].word { return heads[index].word < heads[other].word }
        guard heads[index].isOpen, heads[other].isOpen else { return heads[other].isOpen }
        let order = heads[index].key.compare(heads[other].key)
        return isReversed ? order > 0 : order < 0
    }

    /// Whether a key is of the partition at which the merge stands. Nearly always the tokens, with which both begin, tell others.
    ///
    /// - Parameter word: that of the key's head.
    @inline(__always)
    func isInPartition(_ key: ByteView, word: UInt64) -> Bool {
        guard partition.count > 0 else { return false }
        // All keys of a read within one partition begin with it.
        if partition.count <= commonCount { return Key.endsPartition(key, at: partition.count) }
        // A key that was put together a moment ago is slow to read.
        let token = commonCount == 0 && !isReversed ? word : key.leadingWord()
        return token == partition.view.leadingWord() && Key.belongs(key, to: partition.view)
    }

    func isWithinBounds(_ key: ByteView) -> Bool {
        isReversed
            ? lower.withView { key.compare($0) >= 0 }
            : upper.isEmpty || upper.withView { key.compare($0) < 0 }
    }

    // MARK: Malformed entries

    /// What to throw when the current entry can't be decoded: the error of the file that it comes from. What a memtable has was
    /// checked when it was written, but may be merged with what is malformed in a file.
    func malformedEntry(_ error: MalformedBytes) -> StorageError {
        let files = pending.prefix(sourceCount).filter { sources[$0].isFile }
        let source = files.first { !Self.isRow(sources[$0].value) } ?? files.first ?? pending[0]
        return sources[source].corrupt(error)
    }

    /// Whether a value is a row that can be decoded whole.
    static func isRow(_ value: ByteView) -> Bool {
        do throws(MalformedBytes) {
            var row = try RowFragment(value)
            while try row.nextCell() != nil {}
            return true
        } catch {
            return false
        }
    }
}
