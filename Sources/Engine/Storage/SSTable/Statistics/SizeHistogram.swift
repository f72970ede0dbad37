// SPDX-License-Identifier: Apache-2.0

/// Counts sizes in buckets that double.
package struct SizeHistogram: Sendable, Equatable {
    /// Bucket i counts the sizes above 2^(i-1) and at most 2^i; the last one is not 0.
    package internal(set) var buckets: [Int] = []
    /// The smallest and the largest size; nil without any, and in files before format 1.2.
    package internal(set) var extremes: ClosedRange<Int>?

    package init() {}

    /// Unknown extremes match any, so that the statistics of an older file verify against its rows.
    package static func == (one: SizeHistogram, other: SizeHistogram) -> Bool {
        one.buckets == other.buckets && (one.extremes == nil || other.extremes == nil || one.extremes == other.extremes)
    }

    mutating func add(_ size: Int) {
        let bucket: Int = size <= 1 ? 0 : Int.bitWidth - (size - 1).leadingZeroBitCount
        while buckets.count <= bucket { buckets.append(0) }
        buckets[bucket] += 1
        widen(to: size...size)
    }

    /// Adds the counts of another histogram.
    package mutating func add(_ other: SizeHistogram) {
        while buckets.count < other.buckets.count { buckets.append(0) }
        for (bucket, count) in other.buckets.enumerated() { buckets[bucket] += count }
        if let range = other.extremes { widen(to: range) }
    }

    private mutating func widen(to range: ClosedRange<Int>) {
        let known: ClosedRange<Int> = extremes ?? range
        extremes = min(known.lowerBound, range.lowerBound)...max(known.upperBound, range.upperBound)
    }

    /// How many sizes were counted.
    package var total: Int { buckets.reduce(0, +) }

    /// A bound that at least `fraction` of the sizes do not exceed, and never above a known maximum; 0 without sizes.
    package func percentile(_ fraction: Double) -> Int {
        let wanted: Int = Int((Double(total) * fraction).rounded(.up))
        var seen: Int = 0
        for (bucket, count) in buckets.enumerated() {
            seen += count
            if seen >= wanted, seen > 0 { return min(1 << min(bucket, 62), extremes?.upperBound ?? .max) }
        }
        return 0
    }

    /// Estimates missing extremes from some of the counted sizes, without exceeding the true maximum.
    fileprivate func withExtremes(from samples: [Int]) -> SizeHistogram {
        guard extremes == nil, !buckets.isEmpty else { return self }
        let lastBucketStart: Int = buckets.count > 1 ? 1 << (buckets.count - 2) + 1 : 0
        let largest: Int = max(samples.max() ?? 0, lastBucketStart)
        var histogram: SizeHistogram = self
        histogram.extremes = min(samples.min() ?? largest, percentile(0))...largest
        return histogram
    }
}

extension SSTableStatistics {
    /// Rows per partition, for reports: no percentile exceeds the true maximum, in files of any version.
    package var rowsPerPartition: SizeHistogram { partitionRowHistogram.withExtremes(from: largestPartitions.map(\.rowCount)) }

    /// Uncompressed bytes per partition, like `rowsPerPartition`.
    package var bytesPerPartition: SizeHistogram { partitionBytesHistogram.withExtremes(from: largestPartitions.map(\.byteCount)) }
}
