// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials

/// A set or a dictionary, whose equal values list their elements in different orders.
protocol Unordered {}

extension Set: Unordered {}
extension Dictionary: Unordered {}

extension CodedValue {
    /// With its elements or keys in ascending order, because the server compares arrays and documents by position.
    var sorted: CodedValue {
        switch shape {
        case .list(let values): CodedValue(.list(values.sorted(by: Self.precedes)))
        case .fields(let fields): CodedValue(.fields(fields.sorted { $0.name < $1.name }))
        case .map(let entries): CodedValue(.map(entries.sorted { Self.precedes($0.key, $1.key) }))
        default: self
        }
    }

    /// Filters on stored sets rely on this order, so it must never change.
    private static func precedes(_ left: CodedValue, _ right: CodedValue) -> Bool {
        guard left.rank == right.rank else { return left.rank < right.rank }
        return switch (left.shape, right.shape) {
        case (.scalar(.bool(let a)), .scalar(.bool(let b))): !a && b
        case (.scalar(.int(let a)), .scalar(.int(let b))): a < b
        case (.scalar(.double(let a)), .scalar(.double(let b))): a < b || (a.isNaN && !b.isNaN)
        case (.scalar(.string(let a)), .scalar(.string(let b))), (.number(let a), .number(let b)): a < b
        case (.scalar(.data(let a)), .scalar(.data(let b))): a.lexicographicallyPrecedes(b)
        case (.scalar(.uuid(let a)), .scalar(.uuid(let b))): a < b
        case (.scalar(.date(let a)), .scalar(.date(let b))): a < b
        case (.other, .other): (left.origin?.sortKey ?? []).lexicographicallyPrecedes(right.origin?.sortKey ?? [])
        default: left.parts.lexicographicallyPrecedes(right.parts, by: precedes)
        }
    }

    private var parts: [CodedValue] {
        if case .list(let values) = shape { values } else { entries?.flatMap { [$0.key, $0.value] } ?? [] }
    }

    private var rank: Int {
        switch shape {
        case .scalar(.bool): 1
        case .scalar(.int): 2
        case .scalar(.double): 3
        case .number: 4
        case .scalar(.string): 5
        case .scalar(.data): 6
        case .scalar(.uuid): 7
        case .scalar(.date): 8
        case .list: 9
        case .fields, .map: 10
        case .other: 11
        case .absent, .scalar: 0
        }
    }
}
