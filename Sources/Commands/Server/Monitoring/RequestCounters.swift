// SPDX-License-Identifier: Apache-2.0

/// Requests by operation since the start: a latency histogram, and errors by kind.
///
/// Counting allocates nothing and takes no lock; each shard has its own.
struct RequestCounters: Sendable {
    /// The upper bounds of the histogram's buckets, in nanoseconds; one more bucket has no bound.
    static let bounds: [UInt64] = [
        100, 250, 500, 1000, 2500, 5000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 2_500_000, 5_000_000,
        10_000_000,
    ].map { $0 * 1000 }

    /// By a time's leading zero bits: the bucket of the shortest such time, and that bucket's bound.
    ///
    /// Each bound is at least twice the one before, so a time is in that bucket or in the next.
    private static let octaves: [(bucket: Int, bound: UInt64)] = (0...64).map { zeros in
        let bucket: Int = bounds.count { $0 < (UInt64(1) << 63) >> zeros }
        return (bucket, bucket < bounds.count ? bounds[bucket] : .max)
    }

    /// Each operation has a row: its buckets, its errors, and last the sum of its times in nanoseconds.
    private static var bucketCount: Int { 17 }
    private static var rowLength: Int { 32 }

    private let octaves: [(bucket: Int, bound: UInt64)] = RequestCounters.octaves
    private var cells: [UInt64] = [UInt64](repeating: 0, count: RequestOperation.allCases.count * RequestCounters.rowLength)
    /// Those in each bucket, of any operation, that were long work.
    private(set) var longBuckets: [Int] = [Int](repeating: 0, count: RequestCounters.bucketCount)

    @inline(__always)
    mutating func count(_ operation: RequestOperation, error: RequestErrorKind?, nanoseconds: UInt64, isLong: Bool = false) {
        let (bucket, bound): (Int, UInt64) = octaves[nanoseconds.leadingZeroBitCount]
        let row: Int = operation.rawValue &* Self.rowLength
        cells[row &+ bucket &+ (nanoseconds > bound ? 1 : 0)] &+= 1
        cells[row &+ Self.rowLength &- 1] &+= nanoseconds
        if isLong { longBuckets[bucket + (nanoseconds > bound ? 1 : 0)] += 1 }
        if let error { cells[row + Self.bucketCount + error.rawValue] &+= 1 }
    }

    mutating func add(_ other: RequestCounters) {
        for index in cells.indices { cells[index] &+= other.cells[index] }
        for index in longBuckets.indices { longBuckets[index] += other.longBuckets[index] }
    }

    /// The requests in each bucket, not cumulative.
    func buckets(_ operation: RequestOperation) -> [Int] {
        cells[(operation.rawValue * Self.rowLength)...].prefix(Self.bucketCount).map { Int(clamping: $0) }
    }

    func requests(_ operation: RequestOperation) -> Int { buckets(operation).reduce(0, +) }

    func errors(_ operation: RequestOperation, _ kind: RequestErrorKind) -> Int {
        Int(clamping: cells[operation.rawValue * Self.rowLength + Self.bucketCount + kind.rawValue])
    }

    func seconds(_ operation: RequestOperation) -> Double { Double(cells[(operation.rawValue + 1) * Self.rowLength - 1]) / 1e9 }
}
