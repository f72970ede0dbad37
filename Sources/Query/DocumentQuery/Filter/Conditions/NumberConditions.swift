// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes

/// `$mod`.
///
/// All three numbers lose their fractions.
struct ModuloCondition: FieldCondition {
    let divisor: Int64
    let remainder: Int64

    static func parse(_ clause: FilterParser.Clause) throws(DocumentError) -> FilterNode {
        guard let pair = clause.operand.value.asArray, pair.count == 2, let divisor = truncated(pair[0]), divisor != 0,
            let remainder = truncated(pair[1])
        else { throw clause.operand.unexpected("[divisor, remainder] as 64-bit integers, with a divisor other than 0") }
        return clause.node(ModuloCondition(divisor: divisor, remainder: remainder))
    }

    private static func truncated(_ value: Value) -> Int64? {
        switch value {
        case .double(let number): Int64(exactly: number.rounded(.towardZero))
        case .decimal(let number): number.rounded(.towardZero).exactInt64
        default: value.asExactInt64
        }
    }

    func matches(_ field: Field) -> Bool {
        guard field.type.isNumber, let number = Self.truncated(field.value) else { return false }
        return number.remainderReportingOverflow(dividingBy: divisor).partialValue == remainder
    }

    var bounds: ValueBounds? { ValueBounds([ValueInterval(bracket: .double)], isExact: false) }
}

/// `$bitsAllSet`, `$bitsAllClear`, `$bitsAnySet` and `$bitsAnyClear`, on whole numbers and binary data.
final class BitsCondition: FieldCondition {
    /// The bytes of the mask that are not zero, each with its offset.
    ///
    /// Offset 0 has the lowest bits.
    private let mask: [(offset: Int32, bits: UInt8)]
    private let needsAll: Bool
    private let wantsSet: Bool

    private init(_ operand: Field, needsAll: Bool, set: Bool) throws(DocumentError) {
        self.needsAll = needsAll
        wantsSet = set
        let bytes: [UInt8]
        try charge(operand.bytes.count)
        try allocate(8 * operand.bytes.count)
        switch operand.value {
        case .array(let positions):
            mask = try positions.map { item throws(DocumentError) in
                guard let position = item.asExactInt64.flatMap(Int32.init(exactly:)), position >= 0 else {
                    throw operand.unexpected("bit positions from 0 to \(Int32.max)")
                }
                return (position / 8, 1 << (position % 8))
            }
            return
        case .binary(_, let data): bytes = data
        case let value where value.isNumber:
            guard let number = value.asExactInt64, number >= 0 else {
                throw operand.unexpected("a whole number that is not negative", code: .failedToParse)
            }
            bytes = withUnsafeBytes(of: number.littleEndian, Array.init)
        default: throw operand.unexpected("a number, binary data or an array of bit positions")
        }
        mask = bytes.indices.compactMap { bytes[$0] == 0 ? nil : (Int32($0), bytes[$0]) }
    }

    static func parser(needsAll: Bool, set: Bool) -> FilterParser.FieldOperator {
        { clause throws(DocumentError) in clause.node(try BitsCondition(clause.operand, needsAll: needsAll, set: set)) }
    }

    func matches(_ field: Field) throws(DocumentError) -> Bool {
        try charge(mask.count / 4)
        if field.type == .binary {
            let data = field.payload.dropFirst(5)
            return test { $0 < data.count ? data[$0] : 0 }
        }
        guard field.type.isNumber, let number = field.value.asExactInt64 else { return false }
        // The shift extends the sign beyond 64 bits.
        return test { UInt8(truncatingIfNeeded: number >> ($0 * 8)) }
    }

    private func test(_ byte: (Int) -> UInt8) -> Bool {
        for (offset, bits) in mask {
            let found = (wantsSet ? byte(Int(offset)) : ~byte(Int(offset))) & bits
            if needsAll ? found != bits : found != 0 { return !needsAll }
        }
        return needsAll
    }
}
