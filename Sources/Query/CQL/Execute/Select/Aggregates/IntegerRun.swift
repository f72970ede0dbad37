// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// Takes most values of an aggregate over integers of 4 or 8 bytes, without asking their type for each.
struct IntegerRun {
    private enum Method { case sum, least, greatest }

    private let method: Method
    /// Negative if it takes nothing.
    private let width: Int
    /// Of the values that a sum has absorbed.
    private(set) var sum: Int64 = 0
    private(set) var count: Int = 0
    private var extreme: Int64?

    init(_ kind: Aggregate.Kind, of type: CQLType) {
        method = kind == .min ? .least : kind == .max ? .greatest : .sum
        width =
            switch (kind, type) {
            case (.count, _), (.countRows, _): -1
            case (_, .int): 4
            case (_, .bigint), (.min, .timestamp), (.max, .timestamp): 8
            default: -1
            }
    }

    /// False if the aggregate has to take the value itself, as it does a new extreme or one that overflows the sum.
    @inline(__always)
    mutating func absorbs(_ value: ByteView) -> Bool {
        guard value.count == width else { return false }
        let number: Int64 = width == 4 ? Int64(value.loadBigEndian(0, as: Int32.self)) : value.loadBigEndian(0, as: Int64.self)
        guard method == .sum else {
            if let extreme, method == .least ? number >= extreme : number <= extreme { return true }
            extreme = number
            return false
        }
        let (total, overflows): (Int64, Bool) = sum.addingReportingOverflow(number)
        if !overflows { (sum, count) = (total, count + 1) }
        return !overflows
    }

    mutating func reset() { (sum, count, extreme) = (0, 0, nil) }
}
