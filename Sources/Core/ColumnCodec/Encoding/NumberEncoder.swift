// SPDX-License-Identifier: Apache-2.0

/// Stores columns of 64-bit numbers in the smallest of a few encodings. All arithmetic wraps, so each column is exact.
///
/// The output needs room for `sizeMax` bytes, and `spare` for `spareCount` words.
struct NumberEncoder {
    /// What the bits may mean.
    enum Reading: UInt8, BitwiseCopyable {
        case integers, floats, doubles
    }

    /// The larger exponents of the format would hardly save anything.
    private static var exponentMax: Int { 10 }

    var output: BytePointer
    var spare: WordPointer

    /// With the encodings that are tried and dropped.
    static func sizeMax(count: Int) -> Int { 48 * count + 512 }
    static func spareCount(count: Int) -> Int { 12 * count + 256 }

    mutating func put(_ values: WordPointer, count: Int, as reading: Reading, triesDictionary: Bool = true) {
        let start: BytePointer = output
        defer { assert(output > start && output - start <= Self.sizeMax(count: count), "a column is empty or too large") }
        let exponent: Int? = reading == .integers ? nil : Self.exponent(of: values, count: count, isFloat: reading == .floats)
        if let exponent { putDecimals(values, count: count, exponent: exponent, isFloat: reading == .floats) }
        // The bits of a few different fractions are hardly ever better than their digits.
        if exponent == nil || output - start > 3 * count || output - start < 12 {
            keepSmaller(since: start) { $0.putIntegers(values, count: count) }
        }
        guard triesDictionary, count >= 8, 8 * (output - start) > count * (reading == .integers ? 9 : 5) + 64 else { return }
        keepSmaller(since: start) { $0.putDictionary(values, count: count, as: reading) }
    }

    /// Writes another encoding behind the one at `start`, and keeps the smaller of the two. One without bytes does not count.
    @inline(__always)
    private mutating func keepSmaller(since start: BytePointer, _ putOther: (inout NumberEncoder) -> Void) {
        let other: BytePointer = output
        putOther(&self)
        let size: Int = output - other
        guard other > start else { return }
        guard size > 0, size < other - start else { return output = other }
        start.update(from: other, count: size)
        output = start + size
    }

    // MARK: Integers

    /// A constant, offsets from the least value, or differences between neighbours.
    mutating func putIntegers(_ values: WordPointer, count: Int) {
        let first: UInt64 = values[0]
        var (least, differing): (Int64, UInt64) = (0, 0)
        for index in 0..<count {
            let difference: UInt64 = values[index] &- first
            least = min(least, Int64(bitPattern: difference))
            differing |= difference
        }
        guard differing != 0 else {
            output.put(NumberEncoding.constant.rawValue)
            return output.put(varint: first.zigzag)
        }
        let base: UInt64 = first &+ UInt64(bitPattern: least)
        let (offsets, deltas): (WordPointer, WordPointer) = (spare, spare + count)
        spare += 2 * count
        defer { spare = offsets }
        for index in 0..<count { offsets[index] = values[index] &- base }
        let divisor: UInt64 = Self.divide(offsets, count: count)
        let step: UInt64 = Self.usualStep(of: offsets, count: count)
        for index in 1..<count { deltas[index &- 1] = (offsets[index] &- offsets[index &- 1] &- step).zigzag }
        let (byOffsets, byDeltas) = (Self.packing(of: offsets, count: count), Self.packing(of: deltas, count: count - 1))
        let isDelta: Bool = byDeltas.bits + step.zigzag.width + 8 < byOffsets.bits
        output.put((isDelta ? NumberEncoding.deltas : .offsets).rawValue | (divisor > 1 ? NumberEncoding.flag : 0))
        output.put(varint: (isDelta ? first : base).zigzag)
        if divisor > 1 { output.put(varint: divisor) }
        guard isDelta else { return putPatched(offsets, count: count, width: byOffsets.width) }
        output.put(varint: step.zigzag)
        putPatched(deltas, count: count - 1, width: byDeltas.width)
    }

    /// Divides numbers, which are not all 0, by their greatest common divisor, and returns that.
    private static func divide(_ values: WordPointer, count: Int) -> UInt64 {
        var divisor: UInt64 = 0
        for index in 0..<count where index == 0 || values[index] != values[index &- 1] {
            var rest: UInt64 = values[index]
            while divisor != 0 { (rest, divisor) = (divisor, rest % divisor) }
            divisor = rest
            if divisor == 1 { return 1 }
        }
        for index in 0..<count { values[index] /= divisor }
        return divisor
    }

    /// The median of three differences between neighbours.
    private static func usualStep(of values: WordPointer, count: Int) -> UInt64 {
        guard count >= 8 else { return 0 }
        func step(_ index: Int) -> Int64 { Int64(bitPattern: values[index] &- values[index - 1]) }
        let (a, b, c): (Int64, Int64, Int64) = (step(count / 4), step(count / 2), step(3 * count / 4))
        return UInt64(bitPattern: max(min(a, b), min(max(a, b), c)))
    }

    private static func stored(width: Int) -> Int { width > NumberEncoding.packedWidthMax ? 64 : width }

    /// The best width if each wider value gets a patch, and the bits that this takes.
    private static func packing(of values: WordPointer, count: Int) -> (width: Int, bits: Int) {
        withUnsafeTemporaryAllocation(of: UInt32.self, capacity: 65) { counts in
            guard let counts = counts.baseAddress else { return (64, 64 * count) }
            counts.initialize(repeating: 0, count: 65)
            var all: UInt64 = 0
            for index in 0..<count {
                counts[values[index].width] &+= 1
                all |= values[index]
            }
            let (widest, placeWidth): (Int, Int) = (all.width, UInt64(count - 1).width)
            var best: (width: Int, bits: Int) = (stored(width: widest), count * stored(width: widest))
            var (width, patchCount): (Int, Int) = (widest, 0)
            while width > 0, 2 * patchCount <= count {
                patchCount &+= Int(counts[width])
                width &-= 1
                let bits: Int = count &* width &+ patchCount &* (placeWidth &+ stored(width: widest &- width)) &+ 24
                if bits < best.bits, width <= NumberEncoding.packedWidthMax { best = (width, bits) }
            }
            return best
        }
    }

    private mutating func putPatched(_ values: WordPointer, count: Int, width: Int) {
        let (places, highs): (WordPointer, WordPointer) = (spare, spare + count)
        var (patchCount, all): (Int, UInt64) = (0, 0)
        for index in 0..<(width < 64 ? count : 0) where values[index] &>> UInt64(truncatingIfNeeded: width) != 0 {
            places[patchCount] = UInt64(truncatingIfNeeded: index)
            highs[patchCount] = values[index] &>> UInt64(truncatingIfNeeded: width)
            all |= highs[patchCount]
            patchCount &+= 1
        }
        output.put(UInt8(width) | (patchCount > 0 ? NumberEncoding.hasPatches : 0))
        pack(values, count: count, width: width)
        guard patchCount > 0 else { return }
        output.put(varint: patchCount)
        output.put(UInt8(Self.stored(width: all.width)))
        pack(places, count: patchCount, width: UInt64(count - 1).width)
        pack(highs, count: patchCount, width: Self.stored(width: all.width))
    }

    /// Writes the low bits of each value, the first one lowest.
    private mutating func pack(_ values: WordPointer, count: Int, width: Int) {
        assert(width <= NumberEncoding.packedWidthMax || width == 64, "a value and the open byte must fit into one word")
        guard width > 0 else { return }
        guard width < 64 else {
            UnsafeMutableRawPointer(output).copyMemory(from: values, byteCount: 8 * count)
            return output += 8 * count
        }
        let (mask, step): (UInt64, UInt64) = ((1 << UInt64(width)) - 1, UInt64(width))
        var (word, used, place): (UInt64, UInt64, BytePointer) = (0, 0, output)
        for index in 0..<count {
            word |= (values[index] & mask) &<< used
            used &+= step
            place.store(word)
            place += Int(truncatingIfNeeded: used &>> 3)
            word &>>= used & 56
            used &= 7
        }
        output = place + (used > 0 ? 1 : 0)
    }

    // MARK: Floating-point numbers

    /// The value in units of 1 / `power`; nil if that is too large or no number.
    @inline(__always)
    private static func digits(of bits: UInt64, power: Double, isFloat: Bool) -> UInt64? {
        let value: Double = isFloat ? Double(Float(bitPattern: UInt32(truncatingIfNeeded: bits))) : Double(bitPattern: bits)
        let scaled: Double = value * power
        guard scaled.magnitude < 1e15 else { return nil }
        // The sum has no fraction left, so its low bits are the rounded number.
        let shift: Double = 0x1.8p52
        return (scaled + shift).bitPattern &- shift.bitPattern
    }

    /// The number of decimals that suits some samples best; nil if most are no short decimals.
    private static func exponent(of values: WordPointer, count: Int, isFloat: Bool) -> Int? {
        let stride: Int = count / 16 + 1
        let sampleCount: Int = (count + stride - 1) / stride
        var best: (exponent: Int?, bits: Int) = (nil, sampleCount * (isFloat ? 20 : 40))
        var power: Double = 1
        for exponent in 0..<exponentMax where 10 * exponent * sampleCount / 3 < best.bits {
            var bits: Int = 10 * exponent * sampleCount / 3
            for sample in 0..<sampleCount {
                let value: UInt64 = values[sample &* stride]
                let near: UInt64 = NumberEncoding.bits(
                    ofDigits: digits(of: value, power: power, isFloat: isFloat) ?? 0,
                    power: power,
                    isFloat: isFloat
                )
                bits &+= (value &- near).zigzag.width
            }
            if bits < best.bits { best = (exponent, bits) }
            power *= 10
        }
        return best.exponent
    }

    /// Decimal digits, and corrections in units of the last place, which make any value exact.
    private mutating func putDecimals(_ values: WordPointer, count: Int, exponent: Int, isFloat: Bool) {
        let (digits, corrections): (WordPointer, WordPointer) = (spare, spare + count)
        spare += 2 * count
        defer { spare = digits }
        let power: Double = NumberEncoding.power(exponent)
        var last: UInt64 = 0
        for index in 0..<count {
            last = Self.digits(of: values[index], power: power, isFloat: isFloat) ?? last
            digits[index] = last
            corrections[index] = (values[index] &- NumberEncoding.bits(ofDigits: last, power: power, isFloat: isFloat)).zigzag
        }
        output.put(NumberEncoding.decimals.rawValue | (isFloat ? NumberEncoding.flag : 0) | UInt8(exponent) << 4)
        putIntegers(digits, count: count)
        putIntegers(corrections, count: count)
    }

    // MARK: Dictionaries

    /// The distinct values, and for each value its number among those. It writes nothing if over half are distinct.
    private mutating func putDictionary(_ values: WordPointer, count: Int, as reading: Reading) {
        let (distinct, numbers, slots): (WordPointer, WordPointer, WordPointer) = (spare, spare + count, spare + 2 * count)
        let slotBits: Int = UInt64(count).width
        slots.update(repeating: 0, count: 1 << slotBits)
        var distinctCount: Int = 0
        for index in 0..<count {
            let value: UInt64 = values[index]
            var slot: Int = Int(truncatingIfNeeded: ((value ^ value &>> 32) &* 0x9E37_79B9_7F4A_7C15) &>> UInt64(64 &- slotBits))
            while slots[slot] != 0, distinct[Int(truncatingIfNeeded: slots[slot]) &- 1] != value {
                slot = (slot &+ 1) & ((1 &<< slotBits) &- 1)
            }
            if slots[slot] == 0 {
                distinct[distinctCount] = value
                distinctCount &+= 1
                slots[slot] = UInt64(truncatingIfNeeded: distinctCount)
                // Values that do not repeat early hardly do later.
                guard 2 &* distinctCount <= count, distinctCount < 24 || distinctCount <= index &- 2 else { return }
            }
            numbers[index] = slots[slot] &- 1
        }
        spare += 2 * count
        defer { spare = distinct }
        output.put(NumberEncoding.dictionary.rawValue)
        output.put(varint: distinctCount)
        put(distinct, count: distinctCount, as: reading, triesDictionary: false)
        putIntegers(numbers, count: count)
    }
}
