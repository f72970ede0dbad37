// SPDX-License-Identifier: Apache-2.0

/// The queue of a memtable's rows whose postings were too costly to make when they were written.
struct DeferredRows {
    struct Row: Hashable {
        let key: [UInt8]
        let index: UInt32
    }

    /// With serial numbers, ascending.
    ///
    /// A row stays here until all its postings are added.
    private(set) var queue: ArraySlice<(row: Row, serial: Int)> = []
    /// The rows that have not been read yet, for which another write needs no entry.
    private var unread: Set<Row> = []
    /// By index id.
    private var lastSerials: [UInt32: Int] = [:]

    mutating func append(_ key: [UInt8], index: UInt32, serial: Int) {
        let row: Row = Row(key: key, index: index)
        guard unread.insert(row).inserted else { return }
        queue.append((row, serial))
        lastSerials[index] = serial
    }

    mutating func noteRead(_ row: Row) { unread.remove(row) }

    mutating func removeFirst(_ count: Int) { queue = count == queue.count ? [] : queue.dropFirst(count) }

    /// The serial number of the last row that an index lacks; nil if it lacks none.
    func lastSerial(of index: UInt32) -> Int? {
        guard let first = queue.first?.serial, let last = lastSerials[index], last >= first else { return nil }
        return last
    }
}
