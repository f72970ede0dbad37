// SPDX-License-Identifier: Apache-2.0

/// Puts rows into requests: each is of one owner, and no larger than nodes take it.
package struct RequestGroups<Owner: Hashable & Comparable, Row> {
    /// Nodes refuse batches over several partitions of more than 50 KiB (`batch_size_fail_threshold`), and count the
    /// keys and times of rows too.
    package static var byteCountMax: Int { 32 << 10 }
    /// What a row counts for beside its values, in bytes.
    private static var rowOverhead: Int { 64 }

    private struct Group {
        var rows: [Row] = []
        var byteCount = 0
    }

    private let rowCountMax: Int
    private var open: [Owner: Group] = [:]
    private var full: [[Row]] = []

    /// Groups of at most `rowCountMax` rows.
    package init(rowCountMax: Int) { self.rowCountMax = rowCountMax }

    /// Adds a row whose values have `byteCount` bytes.
    package mutating func add(_ row: Row, of owner: Owner, byteCount: Int) {
        let size = byteCount + Self.rowOverhead
        if let known = open[owner]?.byteCount, known + size > Self.byteCountMax { close(owner) }
        open[owner, default: Group()].rows.append(row)
        open[owner, default: Group()].byteCount += size
        if open[owner]?.rows.count == rowCountMax { close(owner) }
    }

    private mutating func close(_ owner: Owner) {
        if let group = open.removeValue(forKey: owner) { full.append(group.rows) }
    }

    /// All groups, those that are full first.
    package var all: [[Row]] { full + open.sorted { $0.key < $1.key }.map(\.value.rows) }
}
