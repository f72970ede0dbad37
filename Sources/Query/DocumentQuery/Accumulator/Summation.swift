// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes

/// A sum of numbers of any type.
///
/// Integers are added exactly, and doubles with twice their precision.
struct Summation {
    private var integers: Int128 = 0
    private var doubles = 0.0
    /// What rounding has dropped from `doubles`.
    private var compensation = 0.0
    private var decimals: Decimal128?
    private var hasInt64 = false
    private var hasDouble = false
    private(set) var count = 0

    /// Ignores what is no number.
    mutating func add(_ value: Value?) {
        switch value {
        case .int32(let number): integers += Int128(number)
        case .int64(let number):
            integers += Int128(number)
            hasInt64 = true
        case .double(let number):
            add(double: number)
            hasDouble = true
        case .decimal(let number): decimals = (decimals ?? Decimal128(Int64(0))) + number
        default: return
        }
        count += 1
    }

    /// The same; false, with nothing added, if the value must be decoded first.
    mutating func add(borrowed value: BorrowedValue) -> Bool {
        switch value {
        case .int32(let number): integers += Int128(number)
        case .int64(let number):
            integers += Int128(number)
            hasInt64 = true
        case .double(let number):
            add(double: number)
            hasDouble = true
        case .other: return false
        default: return true
        }
        count += 1
        return true
    }

    /// The count; the halves of the integers; whether one was a long; the two doubles and the decimal, or null for each.
    var state: [Value] {
        let halves: [Value] = [.int64(Int64(integers >> 64)), .int64(Int64(truncatingIfNeeded: integers))]
        let floating: [Value] = hasDouble ? [.double(doubles), .double(compensation)] : [.null, .null]
        return [.integer(count)] + halves + [.bool(hasInt64)] + floating + [decimals.map(Value.decimal) ?? .null]
    }

    mutating func merge(_ state: [Value]) throws {
        guard state.count == 7, let added = state[0].asExactInt64, (0..<1 << 48).contains(added), case .int64(let high) = state[1],
            high.magnitude < 1 << 48, case .int64(let low) = state[2]
        else { throw DocumentError.malformedPartial }
        let total = count + Int(added)
        integers += Int128(high) << 64 | Int128(UInt64(bitPattern: low))
        hasInt64 = hasInt64 || state[3].isTruthy
        add(state[4])
        compensation += state[5].asDouble ?? 0
        add(state[6])
        count = total
    }

    private mutating func add(double number: Double) {
        let sum = doubles + number
        if sum.isFinite { compensation += abs(doubles) >= abs(number) ? (doubles - sum) + number : (number - sum) + doubles }
        doubles = sum
    }

    var mean: Value? { count == 0 ? nil : ArithmeticOperators.quotient(total, .integer(count)) }

    /// The total in the widest type that was added; a double if integers overflow.
    var total: Value {
        if decimals == nil, !hasDouble, let exact = Int64(exactly: integers) {
            return hasInt64 ? .int64(exact) : .integer(Int(exact))
        }
        var all = self
        // Conversions between a double and 128 bits are slow.
        if integers.magnitude < 1 << 53 {
            all.add(double: Double(Int64(truncatingIfNeeded: integers)))
        } else {
            let high = Double(integers)
            all.add(double: high)
            all.add(double: Double(integers - Int128(high)))
        }
        guard let decimals else { return .double(all.doubles + all.compensation) }
        return .decimal(decimals + (Decimal128(precisely: all.doubles) + Decimal128(precisely: all.compensation)))
    }
}

/// The sums of a summary, which have no decimals.
///
///     packed = count (8) integers (16) doubles (8) compensation (8) flags (1), little-endian
extension Summation {
    static var packedSize: Int { 41 }

    init(repeating number: Int32, count: Int) {
        self.init()
        (integers, self.count) = (Int128(number) * Int128(count), count)
    }

    init(packed bytes: ByteView) {
        self.init()
        count = Int(bytes.loadLittleEndian(0, as: Int64.self))
        integers = Int128(bytes.loadLittleEndian(16, as: Int64.self)) << 64 | Int128(bytes.loadLittleEndian(8, as: UInt64.self))
        doubles = Double(bitPattern: bytes.loadLittleEndian(24, as: UInt64.self))
        compensation = Double(bitPattern: bytes.loadLittleEndian(32, as: UInt64.self))
        (hasInt64, hasDouble) = (bytes[40] & 1 != 0, bytes[40] & 2 != 0)
    }

    func appendPacked(to writer: inout ByteWriter) {
        assert(decimals == nil)
        writer.appendLittleEndian(Int64(count))
        writer.appendLittleEndian(UInt64(truncatingIfNeeded: integers))
        writer.appendLittleEndian(Int64(integers >> 64))
        writer.appendLittleEndian(doubles.bitPattern)
        writer.appendLittleEndian(compensation.bitPattern)
        writer.append((hasInt64 ? 1 : 0) | (hasDouble ? 2 : 0))
    }

    mutating func add(_ other: Summation) {
        assert(other.decimals == nil)
        (integers, count, hasInt64) = (integers + other.integers, count + other.count, hasInt64 || other.hasInt64)
        guard other.hasDouble else { return }
        add(double: other.doubles)
        (compensation, hasDouble) = (compensation + other.compensation, true)
    }
}
