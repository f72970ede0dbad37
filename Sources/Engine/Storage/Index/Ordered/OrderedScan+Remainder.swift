// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Model

extension OrderedScan {
    /// The same scan, for which the terms behind its position do not count.
    package var remainder: OrderedScan { remainder(of: ranges) }

    /// `remainder` for one window of the ranges.
    package func remainder(of ranges: [KeyBounds]) -> OrderedScan {
        guard let position = after else { return self }
        let parts = position.withView { rest(of: ranges, after: $0) }
        let narrowed =
            isInterleaved
            ? interleaving(parts, from: position)
            : OrderedScan(index: index, ranges: isReversed ? parts.reversed() : parts, isReversed: isReversed)
        guard var scan = narrowed, !scan.ranges.isEmpty else { return self }
        scan.after = position
        scan.keysMax = keysMax
        scan.predicate = predicate
        scan.termTest = termTest
        scan.program = program
        scan.seen = seen
        return scan
    }

    /// The position stays within its range, since only that tells where its suffix begins.
    private func interleaving(_ parts: [KeyBounds], from position: [UInt8]) -> OrderedScan? {
        let next: [UInt8] = position + [0]
        let widened = parts.map {
            KeyBounds(lower: $0.lower == next ? position : $0.lower, upper: $0.upper == position ? next : $0.upper)
        }
        let kept = widened.indices.filter {
            widened[$0].upper.isEmpty || widened[$0].lower.lexicographicallyPrecedes(widened[$0].upper)
        }
        return OrderedScan(
            index: index,
            interleaving: kept.map { widened[$0] },
            prefixLengths: kept.map { prefixLengths[$0] },
            isReversed: isReversed
        )
    }
}
