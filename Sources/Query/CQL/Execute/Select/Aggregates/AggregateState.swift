// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Model

/// What an aggregate has seen so far.
struct AggregateState {
    /// What `Aggregate.argument` is, in a form that each row can ask without counting references.
    enum Input { case row, column(slot: Int), expression }

    let input: Input
    private let aggregate: Aggregate
    private var integers: IntegerRun
    private var count: Int64 = 0
    private var extreme: [UInt8]?
    private var numbers: NumericAccumulator?
    /// The most digits that a decimal of the sum had, written out.
    private var digits: Int = 0

    init(_ aggregate: Aggregate) {
        self.aggregate = aggregate
        integers = IntegerRun(aggregate.kind, of: aggregate.type)
        input =
            switch aggregate.argument {
            case nil: .row
            case .column(let slot): .column(slot: slot)
            default: .expression
            }
        switch aggregate.kind {
        case .sum, .average: numbers = NumericAccumulator(aggregate.type)
        default: numbers = nil
        }
    }

    /// The bytes of the least or greatest value so far.
    var extremeSize: Int { extreme?.count ?? 0 }

    /// Counts a row, whatever is in it.
    mutating func addRow() { count += 1 }

    mutating func addRows(_ number: Int) { count += Int64(number) }

    /// Adds what a replica has made of some values, and takes that out of `partial`, also if it throws halfway.
    mutating func merge(_ partial: inout FoldedRun.Partial) throws(CQLError) {
        while let value = partial.values.first {
            try value.withView { (value) throws(CQLError) in try add(value) }
            partial.values.removeFirst()
            partial.count -= 1
        }
        let rest: Int = max(exchange(&partial.count, with: 0), 0)
        if aggregate.kind == .count { addRows(rest) }
        guard aggregate.kind == .average else { return }
        // Subtotals are fewer than the numbers that they stand for.
        ValueCoding.int8(0).withView { zero in for _ in 0..<rest { numbers?.add(zero) } }
    }

    /// Adds the argument's value of a row; if it throws, nothing was added.
    @inline(__always)
    mutating func add(_ value: ByteView?) throws(CQLError) {
        if let value, !integers.absorbs(value) { try addOther(value) }
    }

    /// Adds the values at some places.
    mutating func add(_ values: UnsafeBufferPointer<ByteView?>, at places: [Int]) throws(CQLError) {
        for place in places { try add(values[place]) }
    }

    @inline(never)
    private mutating func addOther(_ value: ByteView) throws(CQLError) {
        switch aggregate.kind {
        case .countRows: break
        case .count: count += 1
        case .min: try keep(value) { $0 < 0 }
        case .max: try keep(value) { $0 > 0 }
        case .sum, .average:
            if case .decimal = aggregate.type {
                digits = max(digits, ValueWork.expandedDigits(of: value))
                try charge(64 + 4 * ValueWork.ofDigits(digits))
            }
            if value.count > ValueWork.smallSize { try charge(value.count) }
            numbers?.add(value)
        }
    }

    private mutating func keep(_ value: ByteView, if wins: (Int) -> Bool) throws(CQLError) {
        if value.count > ValueWork.smallSize { try charge(value.count / 32) }
        guard let extreme else {
            self.extreme = value.array
            return
        }
        if wins(try extreme.withView { (extreme) throws(CQLError) in try aggregate.type.order(value, extreme) }) {
            self.extreme = value.array
        }
    }

    private var allNumbers: NumericAccumulator? {
        var all: NumericAccumulator? = numbers
        if integers.count > 0 { all?.add(integerSum: integers.sum, count: integers.count) }
        return all
    }

    private func number() throws(CQLError) -> [UInt8]? {
        guard let numbers = allNumbers else { return nil }
        do throws(NumericOverflow) {
            return aggregate.kind == .sum ? try numbers.sum() : try numbers.average()
        } catch {
            throw .invalid(error.description)
        }
    }

    /// Whether it is a sum that has passed the range of its type.
    var hasWrapped: Bool { aggregate.kind == .sum && allNumbers?.sumWraps == true }

    /// The result; nil is null.
    func result() throws(CQLError) -> [UInt8]? {
        switch aggregate.kind {
        case .countRows, .count: return ValueCoding.int64(count)
        case .min, .max: return extreme
        case .sum, .average: return try number()
        }
    }
}
