// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment

/// Folds the values of a window that moves forward, so that a step costs no more in a wide window than in a narrow one.
protocol SlidingAccumulator: SendableMetatype {
    /// If `Work` stops it, it is called again with the same value.
    mutating func add(_ value: Value?) throws

    /// Takes out the oldest value. After false the state is unusable, and the caller folds the window again.
    mutating func remove(_ value: Value?) throws -> Bool

    func result() throws -> Value

    /// The bytes that it holds beyond its fixed size.
    var size: Int { get }
}

extension SlidingAccumulator {
    var size: Int { 0 }
}

/// Moves a `SlidingAccumulator` from one window of a partition to the next, and holds only the values in the window.
final class WindowFold<State: SlidingAccumulator> {
    private let partition: WindowPartition
    private let slides: Bool
    private let make: () throws -> State
    private let value: (Int) throws -> Value?
    private var state: State?
    /// The indexes of the values in `state`.
    private var (start, end): (Int, Int) = (0, 0)
    /// The values from `start` on that were computed, if they will have to be removed.
    private var queue: ArraySlice<(value: Value?, size: Int)> = []
    private var queueSize: Int = 0
    /// The part of the partition's `stateSize` that is its own.
    private var countedSize: Int = 0
    private var result: Value?

    init(_ partition: WindowPartition, slides: Bool, make: @escaping () throws -> State, value: @escaping (Int) throws -> Value?) {
        (self.partition, self.slides, self.make, self.value) = (partition, slides, make, value)
    }

    /// After it has thrown, it resumes where it was.
    func result(over range: Range<Int>) throws -> Value {
        if range == start..<end, let result { return result }
        result = nil
        if range.lowerBound < start || range.lowerBound >= max(end, start + 1) || range.upperBound < end {
            restart(at: range.lowerBound)
        }
        while true {
            if state == nil { state = try make() }
            while end < range.upperBound { try addNext() }
            guard start < range.lowerBound else { break }
            try charge(16 + queue[queue.startIndex].size / 16)
            if try state?.remove(queue[queue.startIndex].value) == true { dropFirst() } else { restart(at: range.lowerBound) }
        }
        try reserve()
        result = try state?.result()
        return result ?? .null
    }

    private func addNext() throws {
        let held: Int = Work.held
        try reserve()
        if !slides {
            try state?.add(value(end))
        } else {
            if end - start == queue.count {
                let next: Value? = try value(end)?.detached
                let size: Int = try 32 + ValueLimits.size(of: next)
                queue.append((next, size))
                queueSize += size
            }
            let next: (value: Value?, size: Int) = queue[queue.startIndex + end - start]
            try charge(16 + next.size / 16)
            try state?.add(next.value)
        }
        end += 1
        Work.hold(held)
    }

    private func restart(at index: Int) {
        if index < start { (queue, queueSize) = ([], 0) }
        while start < index, !queue.isEmpty { dropFirst() }
        (state, start, end) = (nil, index, index)
    }

    private func dropFirst() {
        // A slice keeps the elements before its start.
        queue[queue.startIndex].value = nil
        queueSize -= queue.removeFirst().size
        start += 1
    }

    private func reserve() throws {
        let size: Int = queueSize + (state?.size ?? 0)
        partition.stateSize += size - countedSize
        countedSize = size
        try partition.reserveState()
    }
}

/// An accumulator of `$group`, which can follow only a window that grows.
struct GrowingAccumulator: SlidingAccumulator {
    let accumulator: any Accumulator
    var size: Int { accumulator.size }

    func add(_ value: Value?) throws { try accumulator.add(value) }
    func remove(_: Value?) -> Bool { false }
    func result() throws -> Value { try accumulator.result() }
}

/// The largest term that has been subtracted from a running total.
///
/// Its rounding error stays in the total.
private struct Cancellation {
    private var largest: Double = 0

    /// Whether `rest` is finite and, after `term` has left it, still at least `share` of the largest such term.
    mutating func spares(_ rest: Value, after term: Double, share: Double) -> Bool {
        largest = max(largest, abs(term))
        return rest.asDouble.map { $0.isFinite && abs($0) >= largest * share } ?? false
    }
}

/// A sum by Kahan's method, which rounds as MongoDB's windows do.
private struct KahanSum {
    private(set) var total: Value = .int32(0)
    private var lost: Double = 0

    mutating func add(_ term: Value) {
        guard case .double(let sum) = total, case .double(let number) = term, (sum + number).isFinite else {
            return total = ArithmeticOperators.sum(total, term)
        }
        let (corrected, remainder) = Self.twoSum(number, lost)
        let (next, error) = Self.twoSum(sum, corrected)
        (total, lost) = (.double(next), remainder + error)
    }

    /// The rounded sum and its error.
    private static func twoSum(_ a: Double, _ b: Double) -> (Double, Double) {
        let sum: Double = a + b
        return (sum, abs(a) >= abs(b) ? (a - sum) + b : (b - sum) + a)
    }
}

/// `$sum`, `$avg` and `$count`.
struct SlidingSum: SlidingAccumulator {
    private let isAverage: Bool
    private(set) var count: Int = 0
    private var summation: Summation = Summation()
    private var doubleCount: Int = 0
    private var cancellation: Cancellation = Cancellation()

    init(isAverage: Bool = false) { self.isAverage = isAverage }

    mutating func add(_ value: Value?) {
        guard let value, value.isNumber else { return }
        summation.add(value)
        count += 1
        if value.type == .double { doubleCount += 1 }
    }

    mutating func remove(_ value: Value?) -> Bool {
        guard let value, value.isNumber else { return true }
        count -= 1
        if value.type == .double { doubleCount -= 1 }
        // A subtraction undoes neither an infinity, nor a decimal's rounding, nor the type that the last double gave the sum.
        guard value.type != .decimal, value.type != .double || doubleCount > 0, let negated = value.multiplied(by: .int32(-1))
        else {
            return false
        }
        summation.add(negated)
        return doubleCount == 0 || cancellation.spares(summation.total, after: value.asDouble ?? 0, share: 0x1p-40)
    }

    func result() -> Value {
        let total: Value = ArithmeticOperators.narrowed(summation.total, if: true)
        return !isAverage ? total : count == 0 ? .null : ArithmeticOperators.quotient(total, .integer(count))
    }
}

/// `$stdDevPop` and `$stdDevSamp`, by the updating formula of Youngs and Cramer.
///
/// They are null while a number is not finite.
struct SlidingDeviation: SlidingAccumulator {
    private let isSample: Bool
    private var count: Double = 0
    private var nonFiniteCount: Int = 0
    private var sum: Summation = Summation()
    private var squares: KahanSum = KahanSum()
    private var cancellation: Cancellation = Cancellation()

    init(isSample: Bool) { self.isSample = isSample }

    mutating func add(_ value: Value?) { update(value, sign: 1) }

    mutating func remove(_ value: Value?) -> Bool {
        let before: Double = squares.total.asDouble ?? 0
        update(value, sign: -1)
        return cancellation.spares(squares.total, after: before, share: 0x1p-20) && squares.total.compare(.int32(0)) >= 0
    }

    private mutating func update(_ value: Value?, sign: Double) {
        guard let number = value?.asDouble else { return }
        guard number.isFinite else { return nonFiniteCount += Int(sign) }
        let distance: Double = count * number - (sum.total.asDouble ?? 0)
        if count > 0, count + sign > 0 { squares.add(.double(distance * distance * sign / (count * (count + sign)))) }
        count += sign
        sum.add(.double(number * sign))
    }

    func result() -> Value {
        let degrees: Double = isSample ? count - 1 : count
        guard nonFiniteCount == 0, degrees > 0 else { return .null }
        return count == 1 ? .int32(0) : .double(((squares.total.asDouble ?? 0) / degrees).squareRoot())
    }
}

/// `$covariancePop` and `$covarianceSamp`, by Welford's method.
///
/// Each value is a pair of numbers; others are ignored.
struct SlidingCovariance: SlidingAccumulator {
    private typealias Math = ArithmeticOperators

    private let isSample: Bool
    private var xs: SlidingSum = SlidingSum(isAverage: true)
    private var ys: SlidingSum = SlidingSum(isAverage: true)
    private var products: KahanSum = KahanSum()
    private var cancellation: Cancellation = Cancellation()
    /// For each pair with an infinity or a NaN, oldest first, the sum of those.
    ///
    /// Their total then is the result.
    private var nonFinite: ArraySlice<Value> = []

    init(isSample: Bool) { self.isSample = isSample }

    mutating func add(_ value: Value?) {
        guard let pair = Self.pair(value) else { return }
        if let special = Self.nonFiniteSum(pair) { return nonFinite.append(special) }
        let distance: Value = Math.difference(pair[0], xs.count == 0 ? pair[0] : xs.result())
        xs.add(pair[0])
        ys.add(pair[1])
        products.add(Math.product(distance, Math.difference(pair[1], ys.result())))
    }

    mutating func remove(_ value: Value?) -> Bool {
        guard let pair = Self.pair(value) else { return true }
        if Self.nonFiniteSum(pair) != nil { return nonFinite.popFirst() != nil }
        let distance: Value = Math.difference(pair[1], ys.result())
        guard xs.remove(pair[0]), ys.remove(pair[1]), xs.count > 0 else { return false }
        let product: Value = Math.product(Math.difference(xs.result(), pair[0]), distance)
        products.add(product)
        return cancellation.spares(products.total, after: product.asDouble ?? 0, share: 0x1p-20)
    }

    func result() throws -> Value {
        try charge(4 * nonFinite.count)
        let degrees: Int = isSample ? xs.count - 1 : xs.count
        guard degrees > 0 else { return .null }
        if xs.count == 1 { return .double(0) }
        return nonFinite.isEmpty ? Math.quotient(products.total, .integer(degrees)) : nonFinite.reduce(.int32(0), Math.sum)
    }

    private static func pair(_ value: Value?) -> [Value]? {
        value?.asArray.flatMap { $0.count == 2 && $0.allSatisfy(\.isNumber) ? $0 : nil }
    }

    private static func nonFiniteSum(_ pair: [Value]) -> Value? {
        // Zero times a number is NaN unless the number is finite.
        let special: [Value] = pair.filter { Math.product($0, .int32(0)).isNaN }
        return special.isEmpty ? nil : special.reduce(.int32(0), Math.sum)
    }
}
