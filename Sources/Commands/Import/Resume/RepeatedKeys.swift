// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import TextFormat

/// Counts the records that have the key of an earlier record of the same run, in 4.5 MiB.
///
/// The count is exact until the table of hashes is full. From then on the table keeps the hashes whose last `level` bits are zero,
/// and each repeat among them stands for 2^level (adaptive sampling). So no repeat is reported where there is none.
final class RepeatedKeys {
    private static let recentCount: Int = 1 << 16

    private(set) var count: Int = 0
    private let slotCountMax: Int
    /// Open addressing; 0 is a free slot.
    private var slots: [UInt64] = Array(repeating: 0, count: 256)
    private var usedCount: Int = 0
    private var level: Int = 0
    /// While sampling, the latest hashes: sampling alone would miss one key that repeats very often.
    private var recent: [UInt64] = []
    private var example: String?

    /// - Parameter slotCountMax: a power of two.
    init(slotCountMax: Int = 1 << 19) { self.slotCountMax = slotCountMax }

    /// - Parameter place: the file and line of the record.
    func add(_ hash: UInt64, at place: @autoclosure () -> String) {
        let weight = weight(of: max(hash, 1))
        guard weight > 0 else { return }
        count += weight
        example = example ?? place()
    }

    /// How many repeats this record stands for.
    private func weight(of hash: UInt64) -> Int {
        if level > 0 {
            let index = Int(hash >> 24) & (Self.recentCount - 1)
            if recent[index] == hash { return 1 }
            recent[index] = hash
        }
        guard hash.trailingZeroBitCount >= level else { return 0 }
        guard insert(hash) else { return 1 << level }
        if usedCount * 4 > slots.count * 3 { makeRoom() }
        return 0
    }

    /// Returns false if the hash is there already.
    private func insert(_ hash: UInt64) -> Bool {
        var index = Int(hash >> 40) & (slots.count - 1)
        while slots[index] != 0 {
            if slots[index] == hash { return false }
            index = (index + 1) & (slots.count - 1)
        }
        slots[index] = hash
        usedCount += 1
        return true
    }

    private func makeRoom() {
        let old = slots
        if old.count == slotCountMax { level += 1 }
        if level == 1 { recent = Array(repeating: 0, count: Self.recentCount) }
        slots = Array(repeating: 0, count: min(old.count * 2, slotCountMax))
        usedCount = 0
        for hash in old where hash != 0 && hash.trailingZeroBitCount >= level { _ = insert(hash) }
    }

    func warning(_ options: ImportOptions) -> String? {
        guard let example else { return nil }
        let records = (level > 0 ? "about " : "") + Text.count(count, "record")
        let isRejected = options.isDocuments && options.mode == .insert
        let effect = isRejected ? "would be rejected for repeating" : options.dryRun ? "would overwrite" : "overwrote"
        let advice = options.isDocuments ? "" : "; to keep all, add columns to the key, or use --row-number"
        return TerminalText.escaped("warning: \(records) \(effect) an earlier record with the same key, as at \(example)\(advice)")
    }
}
