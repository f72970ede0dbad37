// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes

/// Sorts documents by a key, on disk if they do not fit in memory.
///
/// Equal keys keep their order.
final class Sorter: Collector {
    private let limit: Int
    private let batchSizeMax: Int
    private let key: (Document) throws -> [UInt8]
    private let lease: MemoryLease
    private var buffer: RecordBuffer = RecordBuffer()
    /// No key from this one on can be among the first `limit`.
    private var bound: [UInt8]?
    private(set) var runs: SortedRuns?
    private var merge: RunMerge?
    /// How many documents were added, and how many were given out.
    private(set) var count: Int = 0
    private var position: Int = 0

    /// - Parameters:
    ///   - name: of the stage, for errors.
    ///   - limit: how many documents to keep.
    ///   - context: has the memory limit.
    ///   - key: bytes that sort as a document does.
    init(_ name: String = "the sort", limit: Int?, context: QueryContext, key: @escaping (Document) throws -> [UInt8]) {
        self.limit = limit ?? .max
        batchSizeMax = context.batchSizeMax
        lease = MemoryLease(name, context)
        self.key = key
    }

    var size: Int { buffer.size }

    func add(_ document: Document) throws -> Bool {
        let key: [UInt8] = try key(document)
        count += 1
        key.withView { key in
            if bound?.withView({ key.compare($0) < 0 }) ?? true { buffer.append(key: key, value: document.bytes) }
        }
        extendLifetime(document)
        // Trimming at twice the limit costs O(log limit) for each document.
        if buffer.count / 2 >= limit { trim() }
        if lease.allows(size) { return true }
        guard buffer.count > limit, buffer.count - limit > limit / 8 else { return false }
        trim()
        return lease.allows(size)
    }

    private func trim() {
        buffer.sort()
        buffer = buffer.prefix(limit)
        if limit > 0 { bound = buffer.key(limit - 1).array }
    }

    func spill() throws {
        let runs: SortedRuns = try self.runs ?? SortedRuns(lease.spillSpace(for: size), memory: size)
        self.runs = runs
        buffer.sort()
        try runs.write { writer in
            for index in 0..<min(buffer.count, limit) { try writer.add(key: buffer.key(index), value: buffer.value(index)) }
        }
        buffer = RecordBuffer()
        lease.release()
    }

    func nextBatch() throws -> [Document]? {
        let end: Int = min(count, limit)
        guard position < end else { return nil }
        if let runs, merge == nil {
            if buffer.count > 0 { try spill() }
            merge = try runs.prepare()
            guard merge != nil else { return [] }
            _ = lease.allows(runs.mergeSize)
        } else if position == 0 {
            buffer.sort()
        }
        var (batch, size): ([Document], Int) = ([], 0)
        while position < end, size < batchSizeMax {
            let bytes: ByteView = merge?.current?.value ?? buffer.value(position)
            batch.append(Document(trusted: bytes))
            size += bytes.count + 64
            position += 1
            try merge?.advance()
        }
        return batch
    }
}
