// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// A base into which long numbers are converted, limb by limb or, if there are many limbs, in less than the square of their
/// number: digit by digit, a number of 100,000 digits takes a second.
///
/// The number is cut into pieces, each is converted, and then they are put together in pairs, `high * power + low`, by
/// arithmetic in the new base. Long products are made of three that are half as long (Karatsuba). All limbs are in order of
/// their weight, the least one first.
enum LimbBase {
    /// 2^30.
    case binary
    /// 10^9.
    case decimal

    /// Up to so many limbs, the plain way is faster.
    private static let shortMax = 40
    /// So many products of two limbs fit into 64 bits, with what the limb below carries.
    private static let productsMax = 15

    private var value: UInt64 {
        switch self {
        case .binary: 1 << 30
        case .decimal: 1_000_000_000
        }
    }

    /// How much of a sum the next limb gets. A division by a constant costs little more than a multiplication.
    private func carry(of sum: UInt64) -> UInt64 {
        switch self {
        case .binary: sum >> 30
        case .decimal: sum / 1_000_000_000
        }
    }

    /// The number in this base, of its limbs in another one of at most 2^32; there may be zeros at the end.
    func convert(_ limbs: [UInt32], from base: UInt64) -> [UInt32] {
        var size = limbs.count
        while size > LimbBase.shortMax { size = (size + 1) / 2 }
        guard size < limbs.count else { return convert(piece: limbs[...], from: base) }
        var parts = stride(from: 0, to: limbs.count, by: size).map { start in
            convert(piece: limbs[start..<min(start + size, limbs.count)], from: base)
        }
        // What the second of two parts is to be multiplied by.
        let first = [UInt32](repeating: 0, count: size) + [1]
        var power = convert(piece: first[...], from: base)
        while true {
            var pairs: [[UInt32]] = []
            for index in stride(from: 0, to: parts.count, by: 2) {
                let low = parts[index]
                pairs.append(index + 1 < parts.count ? sum(product(parts[index + 1], power), low) : low)
            }
            if pairs.count == 1 { return pairs[0] }
            parts = pairs
            power = product(power, power)
        }
    }

    private func convert(piece limbs: ArraySlice<UInt32>, from base: UInt64) -> [UInt32] {
        var result: [UInt32] = []
        result.reserveCapacity(limbs.count * 9 / 8 + 2)
        for limb in limbs.reversed() {
            var carried = UInt64(limb)
            for index in result.indices {
                let sum = UInt64(result[index]) &* base &+ carried
                carried = carry(of: sum)
                result[index] = UInt32(truncatingIfNeeded: sum &- carried &* value)
            }
            while carried > 0 {
                let rest = carry(of: carried)
                result.append(UInt32(truncatingIfNeeded: carried &- rest &* value))
                carried = rest
            }
        }
        return result
    }

    // MARK: - Arithmetic

    /// The product, without zeros at its end.
    private func product(_ a: [UInt32], _ b: [UInt32]) -> [UInt32] {
        var result = min(a.count, b.count) > LimbBase.shortMax ? longProduct(a, b) : shortProduct(a, b)
        while result.last == 0 { result.removeLast() }
        return result
    }

    private func longProduct(_ a: [UInt32], _ b: [UInt32]) -> [UInt32] {
        let half = (max(a.count, b.count) + 1) / 2
        let (lowA, highA) = (Array(a.prefix(half)), Array(a.dropFirst(half)))
        let (lowB, highB) = (Array(b.prefix(half)), Array(b.dropFirst(half)))
        let low = product(lowA, lowB)
        let high = product(highA, highB)
        var middle = product(sum(lowA, highA), sum(lowB, highB))
        subtract(low, from: &middle)
        subtract(high, from: &middle)
        var result = [UInt32](repeating: 0, count: a.count + b.count)
        add(low, to: &result, at: 0)
        add(middle, to: &result, at: half)
        add(high, to: &result, at: 2 * half)
        return result
    }

    private func shortProduct(_ a: [UInt32], _ b: [UInt32]) -> [UInt32] {
        var sums = [UInt64](repeating: 0, count: a.count + b.count)
        for index in a.indices {
            let factor = UInt64(a[index])
            for offset in b.indices { sums[index + offset] &+= factor &* UInt64(b[offset]) }
            if index % LimbBase.productsMax == LimbBase.productsMax - 1 { settle(&sums) }
        }
        settle(&sums)
        return sums.map { UInt32(truncatingIfNeeded: $0) }
    }

    /// Has each sum carry to the next what is no limb of this base.
    private func settle(_ sums: inout [UInt64]) {
        var carried: UInt64 = 0
        for index in sums.indices {
            let sum = sums[index] &+ carried
            carried = carry(of: sum)
            sums[index] = sum &- carried &* value
        }
        invariant(carried == 0, "a product is longer than its factors")
    }

    private func sum(_ a: [UInt32], _ b: [UInt32]) -> [UInt32] {
        var result = a + [UInt32](repeating: 0, count: max(b.count - a.count, 0) + 1)
        add(b, to: &result, at: 0)
        return result
    }

    /// Adds a number to the limbs from a place on, which have room for the sum.
    private func add(_ other: [UInt32], to limbs: inout [UInt32], at place: Int) {
        var carried: UInt64 = 0
        for index in place..<limbs.count {
            let offset = index - place
            if offset >= other.count, carried == 0 { return }
            let sum = UInt64(limbs[index]) + (offset < other.count ? UInt64(other[offset]) : 0) + carried
            carried = sum < value ? 0 : 1
            limbs[index] = UInt32(truncatingIfNeeded: sum &- carried &* value)
        }
        invariant(carried == 0, "there is no room for a sum")
    }

    /// Subtracts a number that isn't greater.
    private func subtract(_ other: [UInt32], from limbs: inout [UInt32]) {
        var borrowed: UInt64 = 0
        for index in limbs.indices {
            if index >= other.count, borrowed == 0 { return }
            let subtrahend = (index < other.count ? UInt64(other[index]) : 0) + borrowed
            borrowed = UInt64(limbs[index]) < subtrahend ? 1 : 0
            limbs[index] = UInt32(truncatingIfNeeded: UInt64(limbs[index]) &+ borrowed &* value &- subtrahend)
        }
        invariant(borrowed == 0, "subtraction of a greater number")
    }
}
