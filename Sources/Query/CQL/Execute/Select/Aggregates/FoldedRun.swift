// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Model

/// What a replica has made of the rows of a group behind the first one.
///
///     run     = rows (varint) last-key (length-prefixed) partial*
///     partial = count (varint) values (length-prefixed, and each of them too)
struct FoldedRun {
    /// Adding its values to an aggregate has the effect of adding the `count` values that they stand for.
    struct Partial {
        var count: Int
        var values: ArraySlice<[UInt8]> = []
    }

    let rowCount: Int
    let lastKey: [UInt8]
    /// One for each aggregate.
    var partials: [Partial] = []

    init(from reader: inout ByteReader, aggregateCount: Int) throws(MalformedBytes) {
        rowCount = try reader.readCount(max: 1 << 20)
        lastKey = try reader.readLengthPrefixed().array
        for _ in 0..<aggregateCount {
            var partial: Partial = Partial(count: try reader.readCount(max: rowCount))
            var values: ByteReader = ByteReader(try reader.readLengthPrefixed())
            while !values.isAtEnd { partial.values.append(try values.readLengthPrefixed().array) }
            partials.append(partial)
        }
    }
}

/// Makes a `FoldedRun.Partial` on a replica.
///
/// Counts, extremes and sums of integers are reduced. Other sums round or overflow depending on the order, so their values travel.
final class PartialAggregate {
    private enum Method { case count, least, greatest, integerSum, values }

    private let method: Method
    private let type: CQLType
    private var count: Int = 0
    private var subtotal: Int64 = 0
    private var integers: IntegerRun
    private var extreme: [UInt8]?
    private var values: ByteWriter = ByteWriter(capacity: 0)

    init(_ kind: Aggregate.Kind, of type: CQLType) {
        self.type = type
        integers = IntegerRun(kind, of: type)
        method =
            switch kind {
            case .countRows, .count: .count
            // Comparing decimals can take long.
            case .min: type.hasDecimal ? .values : .least
            case .max: type.hasDecimal ? .values : .greatest
            case .sum, .average: [.tinyint, .smallint, .int, .bigint, .counter].contains(type) ? .integerSum : .values
            }
    }

    var size: Int { values.count + (extreme?.count ?? 0) }

    @inline(__always)
    func add(_ value: ByteView?) throws(CQLError) {
        guard let value else { return }
        if integers.absorbs(value) { count += 1 } else { try addOther(value) }
    }

    @inline(never)
    private func addOther(_ value: ByteView) throws(CQLError) {
        switch method {
        case .count: break
        case .values: values.appendLengthPrefixed(value)
        case .least, .greatest:
            let order: Int? = try extreme?.withView { (extreme) throws(CQLError) in try type.order(value, extreme) }
            if order.map({ method == .least ? $0 < 0 : $0 > 0 }) ?? true { extreme = value.array }
        case .integerSum:
            guard !value.isEmpty, value.count <= 8, let number = Int64(twosComplement: value) else { return }
            addToSubtotal(number)
        }
        count += 1
    }

    private func addToSubtotal(_ number: Int64) {
        if subtotal.addingReportingOverflow(number).overflow { keepSubtotal() }
        subtotal += number
    }

    private func keepSubtotal() { ValueCoding.int64(exchange(&subtotal, with: 0)).withView { values.appendLengthPrefixed($0) } }

    /// Writes what it has, and starts over.
    func drain(into writer: inout ByteWriter) {
        addToSubtotal(integers.sum)
        integers.reset()
        if method == .integerSum, count > 0 { keepSubtotal() }
        extreme.take()?.withView { values.appendLengthPrefixed($0) }
        writer.appendVarint(exchange(&count, with: 0))
        writer.appendLengthPrefixed(values.view)
        values.removeAll()
    }
}
