// SPDX-License-Identifier: Apache-2.0

internal import CDecimal

/// The elementary functions of Intel's library.
extension Decimal128 {
    package enum Function: Sendable {
        case exp, exp2, exp10, log, log10, sqrt, sin, cos, tan, asin, acos, atan, sinh, cosh, tanh, asinh, acosh, atanh
    }

    /// The number with all the digits that fit, where `init(_:)` keeps 15.
    package init(precisely number: Double) {
        var flags: UInt32 = 0
        self.init(__binary64_to_bid128(number, Rounding.nearestEven.rawValue, &flags))
    }

    /// Drops digits beyond the 34th.
    ///
    /// Nil if the text is no number, or its exponent is out of range.
    package init?(truncating text: String) {
        if let exact = Decimal128(text) {
            self = exact
            return
        }
        guard text.utf8.allSatisfy({ "0123456789+-.eE".utf8.contains($0) }), Double(text) != nil else { return nil }
        var flags: UInt32 = 0
        var characters = Array(text.utf8CString)
        self.init(__bid128_from_string(&characters, Rounding.towardZero.rawValue, &flags))
        guard flags & ~Self.inexactFlag == 0, !isNaN else { return nil }
    }

    /// The same number with trailing zeros up to 34 digits.
    package var padded: Decimal128 { self + Decimal128(low: 0, high: 0) }

    package func remainder(dividingBy other: Decimal128) -> Decimal128 {
        var flags: UInt32 = 0
        return Decimal128(__bid128_fmod(raw, other.raw, &flags))
    }

    package func raised(to exponent: Decimal128) -> Decimal128 { apply(__bid128_pow, exponent) }

    /// The angle of the point (`x`, self).
    package func atan2(_ x: Decimal128) -> Decimal128 { apply(__bid128_atan2, x) }

    package func applying(_ function: Function) -> Decimal128 {
        let implementation: (BID_UINT128, UInt32, UnsafeMutablePointer<UInt32>?) -> BID_UINT128 =
            switch function {
            case .exp: __bid128_exp
            case .exp2: __bid128_exp2
            case .exp10: __bid128_exp10
            case .log: __bid128_log
            case .log10: __bid128_log10
            case .sqrt: __bid128_sqrt
            case .sin: __bid128_sin
            case .cos: __bid128_cos
            case .tan: __bid128_tan
            case .asin: __bid128_asin
            case .acos: __bid128_acos
            case .atan: __bid128_atan
            case .sinh: __bid128_sinh
            case .cosh: __bid128_cosh
            case .tanh: __bid128_tanh
            case .asinh: __bid128_asinh
            case .acosh: __bid128_acosh
            case .atanh: __bid128_atanh
            }
        var flags: UInt32 = 0
        return Decimal128(implementation(raw, Rounding.nearestEven.rawValue, &flags))
    }
}
