// SPDX-License-Identifier: Apache-2.0

extension Array {
    /// How many elements at the start meet a condition that none of those behind them meets: found by halves.
    @inlinable
    package func prefixCount(where isMet: (Element) -> Bool) -> Int {
        var (low, high) = (0, count)
        while low < high {
            let middle = (low + high) / 2
            if isMet(self[middle]) { low = middle + 1 } else { high = middle }
        }
        return low
    }
}
