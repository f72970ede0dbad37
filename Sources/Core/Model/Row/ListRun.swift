// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// The position of neighbouring elements of an imported list that have one write time.
///
/// A list does not replace one with the same write time. So its elements get paths that depend only on their write times and
/// order, and an import that is repeated writes the same cells. These paths lie between all that CQL prepends and appends.
package struct ListRun: Equatable, Sendable {
    /// A live element of the stored list.
    package typealias Stored = (path: [UInt8], value: [UInt8], timestamp: Int64)

    /// The time in a `ListPath` that divides prepended elements from appended ones.
    private static let middle: Int64 = 946_684_800_000_000

    /// When the elements were added to the list. Those that were overwritten have a later write time.
    private let time: Int64
    /// Counts from the list's oldest run; negative before it.
    private let number: Int32
    /// How many elements of the same `time` precede it.
    private let offset: UInt32

    /// A list whose elements all have one write time.
    package init(whole timestamp: Int64) { self.init(time: timestamp, number: 0, offset: 0) }

    /// Nil unless these are the `bytes` of a run.
    package init?(_ bytes: ByteView) {
        guard bytes.count == 16 else { return nil }
        time = bytes.loadBigEndian(0, as: Int64.self)
        number = bytes.loadBigEndian(8, as: Int32.self)
        offset = bytes.loadBigEndian(12, as: UInt32.self)
        guard offset <= Int32.max else { return nil }
    }

    private init(time: Int64, number: Int32, offset: UInt32) {
        self.time = time
        self.number = number
        self.offset = offset
    }

    package var bytes: [UInt8] {
        ValueCoding.int64(time) + ValueCoding.int32(number) + ValueCoding.int32(Int32(bitPattern: offset))
    }

    /// The positions of all runs of a list, given in its order.
    package static func positions(of runs: [(timestamp: Int64, count: Int)]) -> [ListRun] {
        var times = runs.map(\.timestamp)
        guard let least = times.min(), let oldest = times.firstIndex(of: least) else { return [] }
        // A list grows at its ends, so no element was added after one that is further out.
        for index in (0..<oldest).dropFirst() { times[index] = min(times[index], times[index - 1]) }
        for index in (oldest..<times.count - 1).reversed() { times[index] = min(times[index], times[index + 1]) }
        var offset = 0
        return times.indices.map { index in
            offset = index > 0 && times[index - 1] == times[index] ? offset + runs[index - 1].count : 0
            return ListRun(time: times[index], number: Int32(clamping: index - oldest), offset: UInt32(clamping: offset))
        }
    }

    /// Calls `put` with the path and value of each element that the stored list lacks with this write time.
    package func place(_ values: [ByteView], at timestamp: Int64, among stored: [Stored], put: (ByteView, ByteView) -> Void) {
        let rank = number < 0 ? ~time : time
        let base = Self.middle - (number < 0 ? 1 << 33 : 0)
        var start = ListPath(appendedAt: base + (rank >> 32), sequence: UInt32(truncatingIfNeeded: rank))
        // Older elements that did not come from an import have greater paths, and must stay in front.
        if number > 0, let last = stored.last(where: { $0.timestamp < time })?.path, last.count == 16 {
            let lastTime = last.withView { $0.loadBigEndian(0, as: Int64.self) } ^ Int64.min
            if lastTime > base + (1 << 32) { start = ListPath(appendedAt: lastTime &+ 1, sequence: UInt32(number)) }
        }
        let present = Set(stored.lazy.filter { $0.timestamp == timestamp }.map { $0.value })
        var path = ByteWriter(capacity: 16)
        for (index, value) in values.enumerated() where present.isEmpty || !present.contains(value.array) {
            path.removeAll()
            start.append(Int(offset) + index, to: &path)
            put(path.view, value)
        }
    }
}
