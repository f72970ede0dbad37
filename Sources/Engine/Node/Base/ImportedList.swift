// SPDX-License-Identifier: Apache-2.0

package import Bytes
internal import Model

/// A non-frozen list whose elements bring their write times.
///
/// A list does not replace elements with the same write time, and a file has no paths. So the list is compared with the stored one.
package struct ImportedList {
    /// A live element of the stored list.
    package typealias Stored = (path: [UInt8], value: [UInt8], timestamp: Int64)
    /// A cell to write; a tombstone if it has no value.
    package typealias Change = (path: [UInt8], value: [UInt8]?, timestamp: Int64, timeToLive: UInt32)

    private struct Element: Hashable {
        let value: [UInt8]
        let timestamp: Int64
    }

    /// The time in a `ListPath` that divides prepended elements from appended ones.
    private static let middle: Int64 = 946_684_800_000_000
    private static let pathSize: Int = 16
    private static let timesSize: Int = 12

    private var elements: [Element] = []
    package private(set) var lifetimes: [UInt32] = []

    /// The encoded times of one element. Without a TTL, it gets that of the write.
    package static func times(timestamp: Int64, timeToLive: Int32?) -> [UInt8] {
        ValueCoding.int64(timestamp) + ValueCoding.int32(timeToLive ?? -1)
    }

    /// Nil unless `times` has valid ones for each value, or is empty. In that case all get those of the write.
    package init?(_ values: [ByteView], times: ByteView, timestamp: Int64, timeToLive: UInt32) {
        guard times.isEmpty || times.count == values.count * Self.timesSize else { return nil }
        for (index, value) in values.enumerated() {
            let time = times.isEmpty ? timestamp : times.loadBigEndian(index * Self.timesSize, as: Int64.self)
            let seconds = times.isEmpty ? -1 : times.loadBigEndian(index * Self.timesSize + 8, as: Int32.self)
            guard time > .min, time <= timestamp else { return nil }
            elements.append(Element(value: value.array, timestamp: time))
            lifetimes.append(UInt32(exactly: seconds) ?? timeToLive)
        }
    }

    /// The cells that turn the stored list into this one, in the order of their paths. Elements that are newer than all of its own stay.
    package func changes(to stored: [Stored]) -> [Change] {
        guard let newest = elements.map(\.timestamp).max() else { return [] }
        let matches = matches(in: stored.map { Element(value: $0.value, timestamp: $0.timestamp) })
        let storedTimes = Set(stored.map(\.timestamp))
        var changes: [[UInt8]: Change] = [:]
        var addedTimes: Set<Int64> = []
        var ahead = matches[...]
        var lower: [UInt8] = []
        for (index, usual) in usualPaths.enumerated() {
            if ahead.first?.own == index {
                lower = stored[ahead.removeFirst().other].path
                continue
            }
            let element = elements[index]
            let path = Self.path(like: usual, after: lower, before: ahead.first.map { stored[$0.other].path })
            addedTimes.insert(element.timestamp)
            // The rest of its write is stored, so it was deleted since. Another path would bring it back.
            if path != usual, storedTimes.contains(element.timestamp) { continue }
            changes[path] = (path, element.value, element.timestamp, lifetimes[index])
            lower = path
        }
        let kept = Set(matches.map(\.other))
        for (index, old) in stored.enumerated() where !kept.contains(index) && changes[old.path] == nil {
            // Different lists with one write time must not delete each other.
            guard old.timestamp < newest || old.timestamp == newest && !addedTimes.contains(newest) else { continue }
            changes[old.path] = (old.path, nil, old.timestamp, 0)
        }
        return changes.values.sorted { $0.path.lexicographicallyPrecedes($1.path) }
    }

    /// The indices of the elements that both lists have, ascending. Either list may have lost some.
    private func matches(in stored: [Element]) -> [(own: Int, other: Int)] {
        let forward = Self.find(elements, in: stored)
        let backward = Self.find(stored, in: elements)
        return forward.count >= backward.count ? forward : backward.map { (own: $0.other, other: $0.own) }
    }

    private static func find(_ wanted: [Element], in list: [Element]) -> [(own: Int, other: Int)] {
        var places = Dictionary(grouping: list.indices.reversed()) { list[$0] }
        var found: [(own: Int, other: Int)] = []
        for (index, element) in wanted.enumerated() {
            while let place = places[element]?.popLast() {
                guard place > found.last?.other ?? -1 else { continue }
                found.append((index, place))
                break
            }
        }
        return found
    }

    /// Ascending paths between all that CQL prepends and appends. They depend only on the write times, so a repeated import has the same.
    private var usualPaths: [[UInt8]] {
        var times = elements.map(\.timestamp)
        guard let least = times.min(), let oldest = times.firstIndex(of: least) else { return [] }
        // A list grows at its ends, so no element was added after one that is further out.
        for index in (0..<oldest).dropFirst() { times[index] = min(times[index], times[index - 1]) }
        for index in (oldest..<times.count - 1).reversed() { times[index] = min(times[index], times[index + 1]) }
        var offset = 0
        return times.indices.map { index in
            offset = index > 0 && times[index - 1] == times[index] ? offset + 1 : 0
            let rank = index < oldest ? ~times[index] : times[index]
            let base = Self.middle - (index < oldest ? 1 << 33 : 0)
            var path = ByteWriter(capacity: Self.pathSize)
            ListPath(appendedAt: base + (rank >> 32), sequence: UInt32(truncatingIfNeeded: rank)).append(offset, to: &path)
            return path.array
        }
    }

    /// The usual path if it lies between the neighbours, or else one that does and ends with it.
    private static func path(like usual: [UInt8], after lower: [UInt8], before upper: [UInt8]?) -> [UInt8] {
        for path in [usual, Array(lower.dropLast(pathSize)) + usual] where lower.lexicographicallyPrecedes(path) {
            if upper.map({ path.lexicographicallyPrecedes($0) }) ?? true { return path }
        }
        guard let upper, upper.starts(with: lower) else { return lower + usual }
        guard lower.isEmpty, upper.count >= pathSize else {
            return lower + [UInt8](repeating: 0, count: upper.count - lower.count) + usual
        }
        let time = upper.withView { $0.loadBigEndian(0, as: Int64.self) }
        return ValueCoding.int64(time &- 1) + ValueCoding.int64(0) + usual
    }
}
