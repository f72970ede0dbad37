// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Model
internal import Node
internal import Storage

extension History {
    /// A time that is at least that of every acknowledged write, and at least the horizon.
    func currentTime(_ operation: Operation) async throws(DocumentError) -> Int64 {
        operation.node.clock.raise(to: horizon)
        return try await DocumentError.translating { () throws(ProxyError) in try await operation.proxy.currentTime(in: database) }
    }

    /// Returns once all writes up to `time` can be read, and no other can appear.
    func close(_ time: Int64, _ operation: Operation) async throws(DocumentError) {
        try await DocumentError.translating { () throws(ProxyError) in try await operation.proxy.close(time, in: database) }
    }

    /// Closes a time that no visible write is above and that is at least the horizon, and returns it.
    func closeCurrentTime(_ operation: Operation) async throws(DocumentError) -> Int64 {
        operation.node.clock.raise(to: horizon)
        return try await DocumentError.translating { () throws(ProxyError) in try await operation.proxy.closePresent(in: database) }
    }

    /// A position between the records up to `time` and the later ones.
    static func position(after time: Int64) -> [UInt8] {
        var position: ByteWriter = ByteWriter(capacity: 8)
        position.appendBigEndian(min(max(time, -1), .max - 1) + 1)
        return position.array
    }

    /// Reads a page of the records behind a position, up to a time that is closed.
    ///
    /// - Parameter changing: if set, it gives only the records of that table, and may leave out its inserts.
    /// - Returns: also the position of the next page; nil after the last.
    func read(
        after position: [UInt8],
        upTo time: Int64,
        changing: UUID? = nil,
        _ operation: Operation
    ) async throws(DocumentError) -> (records: [HistoryRecord], next: [UInt8]?) {
        let end: [UInt8] = Self.position(after: time)
        guard position.lexicographicallyPrecedes(end) else { return ([], nil) }
        // The index by time also serves while the index by table is being built.
        let prefixes: [[UInt8]] = changing.flatMap { table.keepsDeltas ? [$0.bytes, []] : nil } ?? [[]]
        for prefix in prefixes {
            let range = KeyBounds(lower: prefix + position + [0], upper: prefix + end)
            var scan = OrderedScan(index: prefix.isEmpty ? Self.indexID : Self.tableIndexID, ranges: [range])
            scan.bytesMax = operation.pageSize
            let result: OrderedScanResult = try await operation.reading { (proxy) throws(ProxyError) in
                try await proxy.scanIndex(scan, of: table, at: .quorum)
            }
            guard case .page(let page) = result else { continue }
            var records: [HistoryRecord] = []
            for row in page.rows {
                let id = row.position.dropFirst(prefix.count + HistoryRecord.orderSize)
                if let record = try HistoryRecord(row.fragment, of: id.buffer), changing ?? record.table == record.table {
                    records.append(record)
                }
                extendLifetime(row)
            }
            if page.next != nil { operation.notePage(size: page.rows.reduce(0) { $0 + $1.byteCount }) }
            return (records, page.next.map { Array($0.dropFirst(prefix.count)) })
        }
        let name: String = ExtendedJSON.quoted(database)
        throw DocumentError(.temporarilyUnavailable, "the index of the history of \(name) is being rebuilt; try again")
    }
}
