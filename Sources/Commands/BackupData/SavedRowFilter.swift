// SPDX-License-Identifier: Apache-2.0

import Bytes
import Model
import Storage

/// Ascending keys, which are read once.
package final class SortedKeys {
    private var source: (() throws -> [UInt8]?)?
    private var current: [UInt8]?

    /// `source` returns nil after the last.
    package init(_ source: @escaping () throws -> [UInt8]?) { self.source = source }

    package convenience init(listed keys: [[UInt8]]) {
        var rest = keys[...]
        self.init { rest.popFirst() }
    }

    func peek() throws -> [UInt8]? {
        if current == nil { current = try source?() }
        if current == nil { source = nil }
        return current
    }

    func pop() { current = nil }

    /// Passes the lower keys. A key stays, since a large row comes in several entries.
    func advance(to key: ByteView) throws -> Bool {
        while let own = try peek() {
            let order = own.withView { $0.compare(key) }
            if order >= 0 { return order == 0 }
            pop()
        }
        return false
    }
}

/// Takes the rows that later writes replace out of a table's saved mutations, which it must get in key order.
///
/// A restore loads those writes by themselves, so the other rows need not be taken apart and merged with them.
package struct SavedRowFilter {
    private let replaced: SortedKeys
    private let after: [UInt8]
    private let through: [UInt8]

    package init(replacing keys: SortedKeys) {
        replaced = keys
        after = []
        through = []
    }

    /// It also leaves out the entries beyond the unit's keys.
    package init(_ unit: SavedUnit) {
        replaced = SortedKeys(listed: unit.replacedKeys)
        after = unit.after
        through = unit.through
    }

    /// Nil if nothing is left.
    package func apply(to mutation: [UInt8]) throws -> [UInt8]? {
        if try replaced.peek() == nil, after.isEmpty, through.isEmpty { return mutation }
        return try mutation.withView { (view) throws -> [UInt8]? in
            var reader = MutationReader(view)
            var kept = MutationWriter(capacity: view.count)
            while let group = try reader.nextGroup() {
                kept.begin(table: group.storageID)
                for _ in 0..<group.count {
                    let (key, value) = try reader.nextEntry()
                    if try keeps(key, value) { kept.add(key: key, value: value) }
                }
                kept.dropEmptyGroup()
            }
            if kept.isEmpty { return nil }
            return kept.bytes.array
        }
    }

    private func keeps(_ key: ByteView, _ value: ByteView) throws -> Bool {
        guard after.withView({ key.compare($0) > 0 }), through.isEmpty || through.withView({ key.compare($0) <= 0 }) else {
            return false
        }
        return try !value.isRow || !replaced.advance(to: key)
    }
}

/// Counts the rows of a table's mutations that exist at a time, without the static ones.
package struct LiveRowCount {
    package private(set) var count: Int = 0
    private let now: Int64
    /// A large row comes in several entries.
    private var lastKey: [UInt8] = []

    /// `now` is in seconds since 1970.
    package init(at now: Int64) { self.now = now }

    package mutating func add(_ mutation: [UInt8]) throws(MalformedBytes) {
        try MutationReader.forEachEntry(of: mutation) { (_, key, value) throws(MalformedBytes) in
            guard !key.isEmpty, key[key.count - 1] != Key.staticRow, try value.isLiveRow(at: now) else { return }
            if !lastKey.withView({ $0.equals(key) }) { count += 1 }
            lastKey.refill(key)
        }
    }
}

extension ByteView {
    /// Whether this value of an entry is neither the deletion of a range nor that of a partition.
    fileprivate var isRow: Bool { isEmpty || self[0] & (EntryHeader.marker | EntryHeader.partitionDeletion) == 0 }

    /// Whether this value of an entry is a row that exists at a time, in seconds since 1970.
    package func isLiveRow(at now: Int64) throws(MalformedBytes) -> Bool {
        guard isRow, !isEmpty else { return false }
        var row = try RowFragment(self)
        if row.liveness?.isLive(at: now) == true { return true }
        while let cell = try row.nextCell() {
            if cell.isLive(at: now) { return true }
        }
        return false
    }
}
