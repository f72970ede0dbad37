// SPDX-License-Identifier: Apache-2.0

package import FoundationEssentials
internal import Model

/// A type that the database stores as one value, whatever its `Codable` conformance would write.
package protocol DirectlyCoded {
    /// Nil if the value has another type, or does not fit.
    init?(coded: CodedValue)
    func coded() throws(TholosError) -> CodedValue
}

/// A type whose `Codable` form may be alternating keys and values.
protocol MapCoded {
    var count: Int { get }
}

extension Dictionary: MapCoded {}

extension DirectlyCoded where Self: TholosBindable {
    package func coded() -> CodedValue { CodedValue(.scalar(tholosValue)) }
}

extension FixedWidthInteger {
    package init?(coded: CodedValue) {
        switch coded.shape {
        case .scalar(.int(let value)): self.init(exactly: value)
        case .scalar(.double(let value)): self.init(exactly: value)
        case .number(let text):
            guard let integer = DecimalText(text)?.scaled(to: 0...0)?.integer else { return nil }
            self.init(integer)
        default: return nil
        }
    }

    fileprivate var codedInteger: CodedValue {
        guard let value = Int64(exactly: self) else { return CodedValue(.number(String(self))) }
        // A document gets a long for an Int64, and otherwise the smallest type that fits.
        return CodedValue(.scalar(.int(value)), origin: Self.self == Int64.self ? CQLType.bigint : nil)
    }
}

extension Int: DirectlyCoded {
    package func coded() -> CodedValue { codedInteger }
}

extension Int8: DirectlyCoded {
    package func coded() -> CodedValue { codedInteger }
}

extension Int16: DirectlyCoded {
    package func coded() -> CodedValue { codedInteger }
}

extension Int32: DirectlyCoded {
    package func coded() -> CodedValue { codedInteger }
}

extension Int64: DirectlyCoded {
    package func coded() -> CodedValue { codedInteger }
}

extension UInt: DirectlyCoded {
    package func coded() -> CodedValue { codedInteger }
}

extension UInt8: DirectlyCoded {
    package func coded() -> CodedValue { codedInteger }
}

extension UInt16: DirectlyCoded {
    package func coded() -> CodedValue { codedInteger }
}

extension UInt32: DirectlyCoded {
    package func coded() -> CodedValue { codedInteger }
}

extension UInt64: DirectlyCoded {
    package func coded() -> CodedValue { codedInteger }
}

extension Int128: DirectlyCoded {
    package func coded() -> CodedValue { codedInteger }
}

extension UInt128: DirectlyCoded {
    package func coded() -> CodedValue { codedInteger }
}

extension Bool: DirectlyCoded {
    package init?(coded: CodedValue) {
        guard let value = coded.scalar?.bool else { return nil }
        self = value
    }
}

extension Double: DirectlyCoded {
    package init?(coded: CodedValue) {
        switch coded.shape {
        case .scalar(.double(let value)): self = value
        case .scalar(.int(let value)): self.init(exactly: value)
        default: return nil
        }
    }
}

extension Float: DirectlyCoded {
    package init?(coded: CodedValue) {
        guard let value = Double(coded: coded), Float(value).isFinite == value.isFinite else { return nil }
        self.init(value)
    }
}

extension String: DirectlyCoded {
    package init?(coded: CodedValue) {
        switch coded.shape {
        case .scalar(.string(let text)), .number(let text): self = text
        default: return nil
        }
    }
}

extension Data: DirectlyCoded {
    package init?(coded: CodedValue) {
        guard let value = coded.scalar?.data else { return nil }
        self = value
    }
}

extension FoundationEssentials.UUID: DirectlyCoded {
    package init?(coded: CodedValue) {
        guard let value = coded.scalar?.uuid else { return nil }
        self = value
    }
}

extension Date: DirectlyCoded {
    package init?(coded: CodedValue) {
        guard let value = coded.scalar?.date else { return nil }
        self = value
    }

    /// The nearest millisecond since 1970; nil if it exceeds 64 bits. Stored keys rely on this rounding, so it must never change.
    package var storedMilliseconds: Int64? { Int64(exactly: (timeIntervalSince1970 * 1000).rounded()) }
}

extension URL: DirectlyCoded {
    package init?(coded: CodedValue) {
        guard let text = coded.scalar?.string else { return nil }
        self.init(string: text)
    }

    package func coded() -> CodedValue { CodedValue(.scalar(.string(absoluteString))) }
}

extension Decimal: DirectlyCoded {
    package init?(coded: CodedValue) {
        switch coded.shape {
        case .scalar(.int(let value)): self.init(value)
        case .number("NaN"): self = .nan
        case .number(let text):
            guard let exact = DecimalText(text), let (integer, exponent) = exact.scaled(to: -128...127) else { return nil }
            // Foundation would drop further digits without a word.
            guard let value = Decimal(string: "\(integer)e\(exponent)"), DecimalText(value.description) == exact else { return nil }
            self = value
        default: return nil
        }
    }

    package func coded() -> CodedValue { CodedValue(.number(description)) }
}
