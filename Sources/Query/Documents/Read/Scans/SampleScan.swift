// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Environment
internal import Model
internal import Node
internal import Storage

/// Reads the documents of random token windows, from which `$sample` then chooses.
///
/// Each document is equally likely to lie in a window. But the fewer documents the windows have, the likelier each of them is to be
/// chosen, which would favour those without close neighbours. So windows are accepted in proportion to their documents.
final class SampleScan: DocumentStream {
    private static let windowCountMax: Int = 128
    private static let attemptCountMax: Int = 32

    private let scan: ScanContext
    private var input: TokenScan
    /// The tokens outside the windows, for when documents were deleted since those were counted.
    private var rest: [TokenRange]
    private var missingCount: Int

    /// Nil if the collection should be scanned: as in MongoDB, if it has up to 100 documents or 20 times the sample's.
    init?(size: Int, of collection: Collection, _ scan: ScanContext) async throws(DocumentError) {
        let total: Int = try await collection.storedCount(.rough, scan.operation).tally.rows
        guard total > 100, size < total / 20 else { return nil }
        // The margins are for the error of `total`, and three standard deviations.
        let mean: Double = 1.1 * Double(size) + 3 * Double(size).squareRoot() + 4
        let bound: UInt64 = UInt64(1.1 * mean + 3 * mean.squareRoot() + 2)
        let random: any RandomSource = scan.operation.runtime.random
        for attempt in 0..<Self.attemptCountMax {
            let windows: [TokenRange] = Self.windows(min(Int(mean) / 2, Self.windowCountMax), share: mean / Double(total), random)
            let probe: TokenScan = TokenScan(scan, ranges: windows)
            var found: Int = 0
            while let documents = try await probe.next(wanted: .max) { found += documents.count }
            guard found >= size, random.next() % bound < found || attempt >= Self.attemptCountMax / 2 else { continue }
            (self.scan, missingCount) = (scan, size)
            input = TokenScan(scan, ranges: windows)
            rest = TokenRange.subtract([.all], windows)
            return
        }
        return nil
    }

    /// Disjoint ranges that together have about a share of all tokens.
    private static func windows(_ count: Int, share: Double, _ random: any RandomSource) -> [TokenRange] {
        let width: UInt64 = UInt64(share / Double(count) * 0x1p64)
        let ranges: [TokenRange] = (0..<count).flatMap { _ -> [TokenRange] in
            let start: UInt64 = random.next()
            let (first, last): (Token, Token) = (Token(biased: start), Token(biased: start &+ width))
            return first <= last ? [TokenRange(first, last)] : [TokenRange(first, .max), TokenRange(.min, last)]
        }
        return ranges.last.map { TokenRange.union(ranges, $0) } ?? []
    }

    func next(wanted: Int) async throws(DocumentError) -> [Document]? {
        while true {
            if let documents = try await input.next(wanted: .max) {
                missingCount -= documents.count
                return documents
            }
            guard missingCount > 0, let range = rest.popLast() else { return nil }
            input = TokenScan(scan, ranges: [range])
        }
    }
}
