// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// Conditions that an `OrderedScan` tests on terms, before it reads their rows.
///
/// All terms of a row must get the same answer. The closures are called on any thread, with borrowed bytes.
package final class TermTest: Sendable {
    /// False if the term's row does not belong in the scan.
    package let admits: @Sendable (_ term: ByteView) -> Bool
    /// For a term that is not admitted: a bound in scan direction, up to which no other is; nil if none is known.
    let nextBound: @Sendable (_ term: ByteView) -> [UInt8]?
    /// About how many passes over a term a test takes.
    let weight: Int

    package init(
        weight: Int,
        admits: @escaping @Sendable (ByteView) -> Bool,
        nextBound: @escaping @Sendable (ByteView) -> [UInt8]?
    ) {
        (self.weight, self.admits, self.nextBound) = (weight, admits, nextBound)
    }
}
