// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Model

/// `format_bytes` and `format_time`, which write a number with a unit and at most two decimals.
enum QuantityText: Hashable, Sendable {
    case bytes, time

    private typealias Unit = (symbol: String, size: Double)

    private static let byteUnits: [Unit] = [("GiB", 0x1p30), ("MiB", 0x1p20), ("KiB", 0x1p10), ("B", 1)]
    private static let timeUnits: [Unit] = [
        ("d", 86_400e9), ("h", 3_600e9), ("m", 60e9), ("s", 1e9), ("ms", 1e6), ("us", 1e3), ("µs", 1e3), ("ns", 1),
    ]
    /// No valid number or unit has more bytes.
    private static let argumentSizeMax: Int = 32

    static let argumentTypes: [CQLType] = [.tinyint, .smallint, .int, .bigint, .varint, .ascii, .text]

    /// The largest comes first.
    private var units: [Unit] { self == .bytes ? Self.byteUnits : Self.timeUnits }

    /// - Parameter symbols: none, the wanted unit, or the value's unit and the wanted one.
    func text(of value: [UInt8], _ type: CQLType, symbols: ArraySlice<[UInt8]?>) throws(CQLError) -> [UInt8]? {
        let isText: Bool = type == .text || type == .ascii
        if value.isEmpty, !isText { return nil }
        let digits: String = isText || value.count > Self.argumentSizeMax ? Self.shown(value) : value.withView { type.literal($0) }
        guard value.count <= Self.argumentSizeMax, let whole = Int64(digits), whole >= 0 else {
            throw .invalid("The value to format must be a whole number from 0 to \(Int64.max), but is '\(digits)'")
        }
        let number: Double = Double(whole)
        var given: [Unit] = []
        for symbol in symbols { given.append(try unit(symbol)) }
        let source: Unit = given.count == 2 ? given[0] : self == .bytes ? ("B", 1) : ("ms", 1e6)
        // As in Cassandra, 1024 bytes stay bytes, but 1000 ms are a second.
        let target: Unit =
            given.last ?? units.first { $0.size > source.size && $0.size / source.size + (self == .bytes ? 1 : 0) <= number }
            ?? source
        var converted: Double = given.isEmpty ? number / (target.size / source.size) : number * (source.size / target.size)
        if self == .bytes { converted = min(converted, Double(Int64.max)) }
        return ValueCoding.text("\(Self.rounded(converted)) \(target.symbol)")
    }

    private func unit(_ symbol: [UInt8]?) throws(CQLError) -> Unit {
        let name: String = symbol.map(Self.shown) ?? "null"
        if let unit = units.first(where: { $0.symbol.lowercased() == name.lowercased() }) { return unit }
        throw .invalid("Unsupported unit '\(name)'; there are \(units.map(\.symbol).joined(separator: ", "))")
    }

    private static func shown(_ text: [UInt8]) -> String { String(decoding: text.prefix(argumentSizeMax), as: UTF8.self) }

    /// Rounds half up to two decimals, and writes neither trailing zeros nor an exponent.
    private static func rounded(_ number: Double) -> String {
        let scaled: Double = number * 100
        guard scaled < 0x1p52 else { return shortest(number) }
        let fraction: Double = scaled - scaled.rounded(.down)
        // The product was rounded itself, and its error decides a tie.
        let isUp: Bool = fraction > 0.5 || fraction == 0.5 && (-scaled).addingProduct(number, 100) >= 0
        let (whole, hundredths): (Int64, Int64) = (Int64(scaled) + (isUp ? 1 : 0)).quotientAndRemainder(dividingBy: 100)
        if hundredths == 0 { return "\(whole)" }
        return "\(whole).\(hundredths % 10 == 0 ? String(hundredths / 10) : TextDigits.padded(hundredths, 2))"
    }

    /// The fewest digits that tell a large number from its neighbours.
    private static func shortest(_ number: Double) -> String {
        let parts: [Substring] = "\(number)".split(separator: "e")
        guard parts.count == 2, let exponent = Int(parts[1]) else {
            return String(parts[0].hasSuffix(".0") ? parts[0].dropLast(2) : parts[0])
        }
        let digits: String = parts[0].filter { $0 != "." }
        return digits + String(repeating: "0", count: max(0, exponent + 1 - digits.count))
    }
}
