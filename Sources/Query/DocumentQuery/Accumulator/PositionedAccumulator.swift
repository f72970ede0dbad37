// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes

/// Lets an accumulator that depends on order take its values in any order, each with the position of its document.
final class PositionedAccumulator: Accumulator {
    /// Which values can show in the result.
    enum Retention {
        case first, last, all
        /// The first of each set of equal values.
        case distinct
    }

    /// The bytes of an entry beside its position and its value.
    private static let overhead: Int = 48

    private let kept: Retention
    private var entries: [(position: [UInt8], value: Value)] = []
    private var seen: ValueSet?
    private(set) var size: Int = 0
    /// What the accumulator's own limit counts.
    private var valueSize: Int = 0

    init(_ retention: Retention, _ collator: (any Collator)?) {
        kept = retention
        seen = retention == .distinct ? ValueSet(collator: collator) : nil
    }

    /// The value is computed only if it may be kept.
    func add(_ value: @autoclosure () throws -> Value?, at position: ByteView) throws {
        if kept == .first || kept == .last {
            if let order = entries.first?.position.withView(position.compare), (order < 0) != (kept == .first) { return }
            entries = [(position.array, try value()?.detached ?? .null)]
            size = try Self.overhead + position.count + ValueLimits.size(of: entries[0].value)
            return
        }
        guard let value = try value()?.detached else { return }
        if let (isNew, index) = seen?.insert(value), !isNew {
            if entries[index].position.withView(position.compare) < 0 { entries[index] = (position.array, value) }
            return
        }
        entries.append((position.array, value))
        let added: Int = try ValueLimits.size(of: value, depth: 1)
        valueSize += added
        size += (Self.overhead + position.count + added) * (seen == nil ? 1 : 2)
        try ValueLimits.checkTotalSize(valueSize)
    }

    func add(_ value: Value?) { invariantFailure("a value without a position") }

    func state() -> [Value] { entries.flatMap { [.binary(subtype: 0, $0.position), $0.value] } }

    func merge(_ state: [Value]) throws {
        for index in stride(from: 1, to: state.count, by: 2) {
            guard case .binary(_, let position) = state[index - 1] else { throw DocumentError.malformedPartial }
            try position.withView { try add(state[index], at: $0) }
        }
    }

    /// No values may be added afterwards.
    func result() throws -> Value {
        if kept == .first || kept == .last { return entries.first?.value ?? .null }
        try entries.interruptibleSort { a, b in a.position.withView { a in b.position.withView(a.compare) } < 0 }
        try allocate(entries.count * MemoryLayout<Value>.stride)
        return .array(entries.map(\.value))
    }
}
