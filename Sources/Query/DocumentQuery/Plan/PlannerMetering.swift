// SPDX-License-Identifier: Apache-2.0

internal import Environment

/// `charge` and `allocate` for code that does not throw.
///
/// After false it may return any result that does not trap, since the computation's outcome is discarded.
func spend(_ units: Int, bytes: Int = 0) -> Bool { Work.charge(units) && Work.hold(Work.held + min(bytes, 1 << 48)) }

extension Array {
    /// `sorted(by:)` that charges `Work`; empty if that stops it.
    func meteredSort(by precedes: (Element, Element) -> Bool) -> [Element] {
        guard count > 16 else { return sorted(by: precedes) }
        let result: [Element]? = try? sorted { a, b in
            try charge(8)
            return precedes(a, b)
        }
        return result ?? []
    }
}
