// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CVectorSearch
internal import Model
internal import Synchronization

/// The memory that the vector indexes of a node take outside of memtables.
package final class VectorMemory: Sendable {
    private let used: Mutex<Int> = Mutex(0)

    package var byteCount: Int { used.withLock { $0 } }

    /// Bytes that count until the last reference to this is gone.
    final class Reservation: Sendable {
        private let memory: VectorMemory
        private let byteCount: Int

        fileprivate init(_ memory: VectorMemory, _ byteCount: Int) { (self.memory, self.byteCount) = (memory, byteCount) }

        deinit { memory.used.withLock { $0 -= byteCount } }
    }

    /// Nil if more than `limit` bytes would be in use.
    func reserve(_ byteCount: Int, limit: Int) -> Reservation? {
        let fits: Bool = used.withLock { used in
            guard byteCount <= limit - used else { return false }
            used += byteCount
            return true
        }
        return fits ? Reservation(self, byteCount) : nil
    }
}

/// The vectors of one memtable or SSTable with the keys of their rows, and for a large one a graph over them.
///
/// A segment only suggests candidates: their rows may have been overwritten or deleted since.
final class VectorSegment: @unchecked Sendable {  // Owner: its loader, then the shard. A graph build only reads the vectors.
    /// Fewer elements than this are kept as floats, and a memtable is not flushed for them.
    static let smallElementCount: Int = 256 << 10

    let settings: VectorIndexSettings
    let vectors: OpaquePointer
    private var keys: [UInt8] = []
    private var keyEnds: [Int] = []
    /// False once a vector was lost for lack of memory.
    private(set) var isComplete: Bool = true
    var reservation: VectorMemory.Reservation?
    var graph: VectorGraph?

    /// Nil without memory.
    init?(_ settings: VectorIndexSettings) {
        guard let vectors = vector_set_new(settings.dimension, settings.metricCode) else { return nil }
        self.settings = settings
        self.vectors = vectors
    }

    deinit {
        graph = nil
        vector_set_free(vectors)
    }

    var count: Int { keyEnds.count }
    var byteCount: Int { vector_set_bytes(vectors) + keys.count + 8 * keyEnds.count }
    var isSmall: Bool { count * settings.dimension < Self.smallElementCount }
    /// Whether a graph is searched faster than all vectors are scanned.
    var needsGraph: Bool { count >= 1024 && count * (settings.dimension + 32) >= Self.smallElementCount }
    /// Identifies the rows and their order.
    var fingerprint: UInt64 { keys.withView { Checksum.xxh3($0, seed: UInt64(count)) } }

    func reserveKeys(count: Int, byteCount: Int) {
        keys.reserveCapacity(byteCount)
        keyEnds.reserveCapacity(count)
    }

    func add(_ vector: ByteView, key: ByteView) {
        let result: Int32 = vector_set_add(vectors, vector.base)
        if result < 0 { isComplete = false }
        guard result > 0 else { return }
        keys.append(contentsOf: UnsafeRawBufferPointer(start: key.base, count: key.count))
        keyEnds.append(keys.count)
    }

    func key(_ number: Int) -> [UInt8] { Array(keys[(number == 0 ? 0 : keyEnds[number - 1])..<keyEnds[number]]) }

    /// The nearest of some vectors, nearest first; nil without memory.
    func scan(_ numbers: Range<Int>, for query: [UInt8], wanted: Int) -> [VectorHit]? {
        Self.hits(min(wanted, numbers.count)) { vector_set_scan(vectors, query, numbers.lowerBound, numbers.upperBound, $0, $1) }
    }

    /// Gives `search` room for `wanted` hits; it returns their count, or a negative number for nil.
    static func hits(_ wanted: Int, _ search: (Int, UnsafeMutablePointer<VectorHit>?) -> Int) -> [VectorHit]? {
        var found: Int = 0
        let hits: [VectorHit] = Array(unsafeUninitializedCapacity: wanted) { buffer, count in
            found = search(wanted, buffer.baseAddress)
            count = max(found, 0)
        }
        return found < 0 ? nil : hits
    }
}

/// Every vector that was written to a memtable, for each vector index that its table had at the start.
final class MemtableVectors {
    private let parts: [(reader: VectorReader, segment: VectorSegment)]
    private(set) var byteCount: Int = 0

    /// Nil for a table without vector indexes.
    init?(_ table: TableSchema, extractors: TermExtractorFactory?) {
        parts = table.indexes.compactMap { index in
            guard let reader = VectorReader(index, of: table, extractors: extractors) else { return nil }
            return VectorSegment(reader.settings).map { (reader, $0) }
        }
        if parts.isEmpty { return nil }
    }

    func add(key: ByteView, value: ByteView) throws(MalformedBytes) {
        var total: Int = 0
        for (reader, segment) in parts {
            if let vector = try reader.vector(in: value) { segment.add(vector, key: key) }
            total += segment.byteCount
        }
        byteCount = total
    }

    /// Nil unless it has all vectors of the memtable.
    func segment(of index: UInt32) -> VectorSegment? { parts.first { $0.reader.index == index && $0.segment.isComplete }?.segment }
}
