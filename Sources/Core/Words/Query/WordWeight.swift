// SPDX-License-Identifier: Apache-2.0

/// A weight that stands in a posting in place of a frequency, for scores that need no statistics.
///
/// It is a float without its 13 lowest bits, counted from a quarter. So it mostly takes two bytes, and sorts as the weight does.
@usableFromInline
package enum WordWeight {
    package static func frequency(atLeast weight: Double) -> Int {
        (Int(max(Float(weight).nextUp, 0.5).bitPattern - Float(0.25).bitPattern) + 8191) >> 13
    }

    @_alwaysEmitIntoClient
    package static func weight(ofFrequency frequency: Int) -> Float {
        Float(bitPattern: UInt32(truncatingIfNeeded: min(frequency, 1 << 16)) << 13 &+ Float(0.25).bitPattern)
    }
}
