// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// A position among the postings of one source.
///
/// Used from one thread; a memtable must not change meanwhile.
final class PostingCursor {
    // At most one of these two is set. Unlike the payload of an enum, a constant is used without counting a reference.
    private let section: PostingSectionCursor?
    private let memtable: MemtablePostings?
    private var mapNumber: Int = 0
    private var position: OrderedMap.Position = .none
    /// The posting at `position`.
    private var entry: (key: ByteView, value: ByteView) = (.empty, .empty)

    init(_ source: PostingSource) {
        switch source {
        case .memtable(let postings, let map):
            section = nil
            memtable = postings
            mapNumber = map
        case .sstable(let reader, let blocks):
            section = PostingSectionCursor(reader, source: blocks)
            memtable = nil
        }
    }

    /// Releases the blocks of a file's cursor. Returns whether it is one, and small enough to keep for `reuse`.
    func detach() -> Bool { section.map { $0.detach() <= IndexScanBuffers.keptSizeMax } ?? false }

    /// Turns a detached cursor to a file; false if that needs a new cursor.
    func reuse(for reader: SSTableReader, blocks: any BlockSource) -> Bool { section?.reuse(for: reader, source: blocks) ?? false }

    private var map: OrderedMap? { memtable?.maps[mapNumber] }

    var isValid: Bool { section?.isValid ?? position.isValid }

    /// The posting's key; valid until the cursor moves.
    @inline(__always)
    var key: ByteView { section?.key ?? entry.key }

    /// Where in the key the place begins.
    func placeOffset() throws(StorageError) -> Int {
        let key: ByteView = key
        var reader = ByteReader(section?.value ?? entry.value)
        guard let offset = try? reader.readCount(max: key.count), offset > 4, key[offset - 1] == PostingKey.endTerm else {
            if let section { throw section.malformed() }
            invariantFailure("a posting of a memtable without a place")
        }
        return offset
    }

    /// Where the row lies. A row whose address is missing or malformed is searched for.
    var address: RowAddress {
        guard let value = section?.value else { return MemtablePostings.address(inPosting: entry.value) }
        return (try? RowAddress(inPosting: value)) ?? RowAddress.none
    }

    /// About how many postings of the source are in a range; the cursor then stands nowhere.
    func estimatedCount(in range: KeyBounds) throws(StorageError) -> Int {
        guard let map else { return try section?.estimatedCount(in: range) ?? 0 }
        let upper: Int = range.upper.withView { map.estimatedRank(of: $0) }
        return max(upper - range.lower.withView { map.estimatedRank(of: $0) }, 0)
    }

    /// The same if a file's index blocks alone can tell; nil otherwise.
    func countIfWide(_ range: KeyBounds) throws(StorageError) -> Int? { try section?.countIfWide(range) }

    func seek(atOrAfter key: ByteView) throws(StorageError) {
        if let map { move(to: map.lowerBound(key), in: map) } else { try section?.seek(atOrAfter: key) }
    }

    /// Releases the blocks of a file, and returns the bytes that its buffers keep. It must seek afterwards.
    func releaseBlocks() -> Int { section?.detach() ?? 0 }

    func seekToLast() throws(StorageError) {
        if let map { move(to: map.last, in: map) } else { try section?.seekToLast() }
    }

    func next() throws(StorageError) {
        if let map { move(to: map.next(position), in: map) } else { try section?.next() }
    }

    func previous() throws(StorageError) {
        if let map { move(to: map.previous(position), in: map) } else { try section?.previous() }
    }

    @inline(__always)
    private func move(to place: OrderedMap.Position, in map: OrderedMap) {
        position = place
        entry = place.isValid ? (map.key(place), map.value(place)) : (.empty, .empty)
    }
}
