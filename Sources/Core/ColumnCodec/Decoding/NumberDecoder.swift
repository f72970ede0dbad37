// SPDX-License-Identifier: Apache-2.0

/// Reads what `NumberEncoder` has written, from bytes that may be anything. `spare` needs room for `spareCount` words.
struct NumberDecoder {
    var input: PaddedReader
    var spare: WordPointer

    static func spareCount(count: Int) -> Int { 5 * count }

    /// Any encoding but `repeated`. A dictionary may have decimals, and both have integers.
    mutating func read(into values: WordPointer, count: Int, allowsDictionary: Bool = true) throws(ColumnFailure) {
        guard input.remaining > 0 else { throw ColumnFailure() }
        let other: WordPointer = spare
        defer { spare = other }
        switch NumberEncoding(rawValue: input.place.pointee & 7) {
        case .decimals:
            let head: UInt8 = try input.byte()
            spare += count
            try readIntegers(into: values, count: count)
            try readIntegers(into: other, count: count)
            let (power, isFloat): (Double, Bool) = (NumberEncoding.power(Int(head >> 4)), head & NumberEncoding.flag != 0)
            for index in 0..<count {
                values[index] =
                    NumberEncoding.bits(ofDigits: values[index], power: power, isFloat: isFloat) &+ other[index].unzigzag
            }
        case .dictionary where allowsDictionary:
            try input.skip(1)
            let distinctCount: Int = try input.count(max: count)
            guard distinctCount > 0 else { throw ColumnFailure() }
            spare += distinctCount
            try read(into: other, count: distinctCount, allowsDictionary: false)
            try readChoices(into: values, count: count, among: other, distinctCount: distinctCount)
        default: try readIntegers(into: values, count: count)
        }
    }

    /// Reads numbers of distinct values, and gives those values.
    mutating func readChoices(
        into values: WordPointer,
        count: Int,
        among distinct: WordPointer,
        distinctCount: Int
    ) throws(ColumnFailure) {
        try readIntegers(into: values, count: count)
        for index in 0..<count {
            guard values[index] < UInt64(truncatingIfNeeded: distinctCount) else { throw ColumnFailure() }
            values[index] = distinct[Int(truncatingIfNeeded: values[index])]
        }
    }

    /// - Parameter count: at least 1.
    mutating func readIntegers(into values: WordPointer, count: Int) throws(ColumnFailure) {
        let head: UInt8 = try input.byte()
        var base: UInt64 = try input.varint().unzigzag
        let divisor: UInt64 = head & NumberEncoding.flag != 0 ? try input.varint() : 1
        switch NumberEncoding(rawValue: head & ~NumberEncoding.flag) {
        case .constant: values.update(repeating: base, count: count)
        case .offsets:
            try readPatched(into: values, count: count)
            if divisor != 1 { for index in 0..<count { values[index] &*= divisor } }
            for index in 0..<count { values[index] &+= base }
        case .deltas where count > 1:
            let step: UInt64 = try input.varint().unzigzag
            try readPatched(into: values + 1, count: count - 1)
            values[0] = base
            for index in 1..<count {
                base &+= (values[index].unzigzag &+ step) &* divisor
                values[index] = base
            }
        default: throw ColumnFailure()
        }
    }

    /// Passes a column of any encoding, without decoding it.
    mutating func skip(count: Int, allowsDictionary: Bool = true) throws(ColumnFailure) {
        guard input.remaining > 0 else { throw ColumnFailure() }
        switch NumberEncoding(rawValue: input.place.pointee & 7) {
        case .decimals:
            try input.skip(1)
            try skipIntegers(count: count)
        case .dictionary where allowsDictionary:
            try input.skip(1)
            try skip(count: input.count(max: count), allowsDictionary: false)
        case .repeated where allowsDictionary:
            let hasOffset: Bool = try input.byte() & NumberEncoding.flag != 0
            for _ in 0..<(hasOffset ? 2 : 1) { _ = try input.varint() }
            return
        default: break
        }
        try skipIntegers(count: count)
    }

    mutating func skipIntegers(count: Int) throws(ColumnFailure) {
        let head: UInt8 = try input.byte()
        for _ in 0..<(head & NumberEncoding.flag != 0 ? 2 : 1) { _ = try input.varint() }
        switch NumberEncoding(rawValue: head & ~NumberEncoding.flag) {
        case .constant: break
        case .offsets where count > 0: try skipPatched(count: count)
        case .deltas where count > 1:
            _ = try input.varint()
            try skipPatched(count: count - 1)
        default: throw ColumnFailure()
        }
    }

    private mutating func skipPatched(count: Int) throws(ColumnFailure) {
        let head: UInt8 = try input.byte()
        try input.skip((count * Int(head & ~NumberEncoding.hasPatches) + 7) >> 3)
        guard head & NumberEncoding.hasPatches != 0 else { return }
        let patchCount: Int = try input.count(max: count)
        let highWidth: Int = Int(try input.byte())
        try input.skip((patchCount * UInt64(count - 1).width + 7) >> 3 + (patchCount * highWidth + 7) >> 3)
    }

    @inline(__always)
    private mutating func readPatched(into values: WordPointer, count: Int) throws(ColumnFailure) {
        let head: UInt8 = try input.byte()
        let width: Int = Int(head & ~NumberEncoding.hasPatches)
        try unpack(into: values, count: count, width: width)
        guard head & NumberEncoding.hasPatches != 0 else { return }
        let (places, highs): (WordPointer, WordPointer) = (spare, spare + count)
        let patchCount: Int = try input.count(max: count)
        let highWidth: Int = Int(try input.byte())
        try unpack(into: places, count: patchCount, width: UInt64(count - 1).width)
        try unpack(into: highs, count: patchCount, width: highWidth)
        for patch in 0..<patchCount {
            guard places[patch] < UInt64(truncatingIfNeeded: count) else { throw ColumnFailure() }
            values[Int(truncatingIfNeeded: places[patch])] |= highs[patch] &<< UInt64(truncatingIfNeeded: width)
        }
    }

    private mutating func unpack(into values: WordPointer, count: Int, width: Int) throws(ColumnFailure) {
        guard width <= NumberEncoding.packedWidthMax || width == 64 else { throw ColumnFailure() }
        let bytes: BytePointer = try input.skip((count &* width &+ 7) &>> 3)
        guard width > 0 else { return values.update(repeating: 0, count: count) }
        let mask: UInt64 = UInt64.max &>> UInt64(truncatingIfNeeded: 64 &- width)
        var bit: Int = 0
        for index in 0..<count {
            values[index] = (bytes + bit &>> 3).word &>> UInt64(truncatingIfNeeded: bit & 7) & mask
            bit &+= width
        }
    }
}
