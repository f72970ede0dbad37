// SPDX-License-Identifier: Apache-2.0

import Glibc

/// Powers of e and logarithms, which the standard library leaves to C.
package enum NaturalExponent {
    /// The number e to the power of `exponent`.
    package static func power(_ exponent: Double) -> Double { Glibc.exp(exponent) }

    /// The natural logarithm; NaN below zero.
    package static func logarithm(_ value: Double) -> Double { Glibc.log(value) }

    /// The logarithm to the base of ten; NaN below zero.
    package static func decimalLogarithm(_ value: Double) -> Double { Glibc.log10(value) }
}
