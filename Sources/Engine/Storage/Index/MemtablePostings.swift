// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Model

/// The postings of a memtable: an ordered map beside its rows, kept in step with its writes.
///
/// A posting is added and never taken out: that a row was written again is for readers to see. Memory
/// is taken in arenas, a new one when one is full, so that adding never fails. Used by its shard only.
///
///     value = place-offset (varint) [address (4, little-endian)]
///
/// Tables with extracted terms have the address. It is the row's entry in `Memtable.rows`, or 0 if the row has to be searched for.
package final class MemtablePostings {
    /// The indexes whose postings are all there, but for `deferred`.
    package private(set) var covered: Set<UInt32>
    private let indexes: [IndexSchema]
    private var builder: PostingBuilder
    private let arenaCapacity: Int
    private var arenas: [Arena] = []
    private var arenaBytes: Int = 0
    /// Of all arenas but the last.
    private var fullArenaBytes: Int = 0
    /// Maps with different parts of the postings; a posting is in one of them or more.
    private(set) var maps: [OrderedMap] = []
    /// For the last of `maps`.
    private var hints: InsertionHints = InsertionHints()
    private var value = ByteWriter(capacity: 16)
    /// The table's, which must hear of every posting.
    var deadTerms: DeadTerms?
    /// The table's, which must hear of every write.
    var firstTerms: FirstTerms?
    /// The shard's backlog, and the storage id of the table. Without it all postings are added at once.
    var backlog: (shard: PostingBacklog, table: UUID)?
    /// The rows whose postings are still missing.
    var deferred: DeferredRows = DeferredRows()
    /// Kept only for indexes with extracted terms.
    private(set) var unsettled: UnsettledRows = UnsettledRows()
    private let hasExtractedTerms: Bool
    /// The first postings of the last write. They are made before their row, which a malformed write must not reach.
    private var unaddressed: [(map: Int, entry: UInt32)] = []
    private static let addressedCountMax: Int = 64

    /// No postings yet; nil for a table without indexes. Arenas grow up to `arenaCapacity` bytes.
    package init?(_ table: TableSchema, arenaCapacity: Int, extractors: TermExtractorFactory? = nil) {
        guard !table.indexes.isEmpty else { return nil }
        indexes = table.indexes
        hasExtractedTerms = indexes.contains { $0.definition != nil && !$0.isWordIndex }
        builder = PostingBuilder(table, extractors: extractors)
        covered = Set(builder.covered)
        self.arenaCapacity = arenaCapacity
    }

    /// Takes note of the table's changed schema: a user-defined type may have got a field, which is a part of terms and keys
    /// from now on. The indexes stay those of the beginning.
    func alter(_ table: TableSchema) {
        // Extracted terms don't depend on types, and their builder has noted which fields are multikey.
        guard indexes.allSatisfy({ $0.definition == nil }) else { return }
        builder = PostingBuilder(table, indexes: indexes)
    }

    /// `TermList.multikeyFields` of an index, over all that was added.
    func multikeyFields(of index: UInt32) -> UInt32 { builder.multikeyFields(of: index) }

    /// Whether `maps[0]` has the postings of the rows in a table's indexes, and no stale ones.
    func isExact(for table: TableSchema) -> Bool {
        maps.count == 1 && unsettled.byteCount == 0 && deferred.queue.isEmpty && indexes == table.indexes
            && indexes.allSatisfy { $0.definition != nil && !$0.isWordIndex }
    }

    /// The bytes that the postings take.
    var byteCount: Int { unsettled.byteCount + arenaBytes }

    /// Call it after `add`, before the memtable merges the entry.
    func note(key: ByteView, value: ByteView, isRewrite: Bool) {
        if hasExtractedTerms { unsettled.note(key: key, value: value, isRewrite: isRewrite) }
    }

    /// Call it after `add`, if the memtable has made a new entry for the row.
    func setAddresses(to row: UInt32) {
        for (map, entry) in unaddressed { maps[map].setEnd(ofEntry: entry, to: row) }
    }

    /// The address in the value of a posting.
    static func address(inPosting value: ByteView) -> RowAddress {
        // A place offset alone is shorter.
        value.count > 4 ? RowAddress(bits: UInt64(value.loadLittleEndian(value.count - 4, as: UInt32.self))) : .none
    }

    /// Adds the postings of an entry of a mutation.
    func add(key: ByteView, value: ByteView) throws(MalformedBytes) {
        unaddressed.removeAll(keepingCapacity: true)
        firstTerms?.forget(key)
        deadTerms?.counted.noteWrite(key)
        guard !covered.isEmpty else { return }
        let credit: Int = backlog?.shard.rowCredit ?? .max
        // Each use of the property would count a reference.
        let builder = builder
        builder.credit = credit
        try builder.build(
            key: key,
            partitionLength: Key.partitionLength(of: key),
            value: value
        )
        if builder.count > 1, let map = maps.last {
            for number in 1..<min(builder.count, 8) { hints.approach(builder.term(number), in: map) }
        }
        for number in 0..<builder.count {
            // One write can have far more postings than fit, since each repeats its row's key. Queries then read the table
            // without these indexes until the flush, which is due, has made the postings.
            guard hasExtractedTerms || arenaBytes < max(arenaCapacity / 2, 32 << 20) else { return covered = [] }
            add(builder.key(number), placeOffset: builder.placeOffset(number))
        }
        guard builder.credit < credit || !builder.omitted.isEmpty, let (shard, table) = backlog else { return }
        for index in builder.omitted { deferred.append(key.array, index: index, serial: shard.enlist(table)) }
        shard.spend(credit - builder.credit)
    }

    /// Adds one deferred posting of the row `key`.
    func add(_ indexKey: ByteView, of index: UInt32, key: ByteView, multikeyFields: UInt32) {
        // The row's key was read when the row was deferred.
        guard (try? builder.build(indexKey, of: index, key: key)) != nil else { return }
        builder.note(multikeyFields: multikeyFields, of: index)
        add(builder.key(0), placeOffset: builder.placeOffset(0))
    }

    private func add(_ key: ByteView, placeOffset: Int) {
        if let deadTerms, !deadTerms.isEmpty {
            deadTerms.revive(key[4..<placeOffset - 1], of: key.loadBigEndian(0, as: UInt32.self))
        }
        var slot = maps.isEmpty ? nil : hints.slot(key, in: maps[maps.count - 1])
        if slot?.isTaken == true { return }
        let need = key.count + OrderedMap.insertionOverheadMax + 64
        if !maps.isEmpty, maps[maps.count - 1].arena._withUnsafeGuaranteedRef({ $0.grow(for: need) }) {
            maps[maps.count - 1].rebase()
        } else {
            fullArenaBytes = arenaBytes
            let arena = Arena(capacity: max(arenaCapacity, 2 * need), initialCapacity: 2 * need)
            arenas.append(arena)
            maps.append(OrderedMap(arena: arena))
            hints = InsertionHints()
            slot = nil
        }
        value.removeAll()
        value.appendVarint(placeOffset)
        if hasExtractedTerms { value.appendLittleEndian(UInt32(0)) }
        let place = slot ?? maps[maps.count - 1].slot(key)
        let entry: UInt32 = maps[maps.count - 1].insert(key, value.view, at: place)
        if hasExtractedTerms, unaddressed.count < Self.addressedCountMax { unaddressed.append((maps.count - 1, entry)) }
        hints.note(key, at: place, in: maps[maps.count - 1])
        arenaBytes = fullArenaBytes + maps[maps.count - 1].arena._withUnsafeGuaranteedRef { $0.used }
    }
}
