// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Environment
internal import Model

extension Expression {
    /// The value of an expression that is the same whenever it is evaluated; nil if it has markers or reads a clock or random bits.
    func constantValue() throws(CQLError) -> Evaluated? {
        guard isDeterministic else { return nil }
        let random: SeededRandom = SeededRandom(seed: 0)
        // The context does not retain it.
        defer { withExtendedLifetime(random) {} }
        return try evaluate(
            Bindings(values: .none, timestamp: 0, now: 0, functions: FunctionContext(random: random, microseconds: 0))
        )
    }

    private var isDeterministic: Bool {
        switch self {
        case .null, .constant: true
        case .marker, .orderedMarker, .jsonColumn: false
        case .field(let inner, _), .cast(let inner, _, _), .json(let inner, _): inner.isDeterministic
        case .list(let parts), .vector(let parts, _), .set(let parts, _), .tuple(let parts), .fields(let parts, _, _):
            parts.allSatisfy(\.isDeterministic)
        case .map(let entries, _): entries.allSatisfy { $0.key.isDeterministic && $0.value.isDeterministic }
        // Only the functions of the clock and of random bits take no arguments.
        case .call(_, let arguments): !arguments.isEmpty && arguments.allSatisfy(\.isDeterministic)
        }
    }

    /// The same value with its decimals in their shortest form.
    func canonical(_ type: CQLType) -> Expression { .call(.generic(.canonical, of: [type], result: type), [self]) }
}

extension ValueChoice {
    /// The same values of one column, with their decimals in their shortest form.
    func canonical(_ type: CQLType) -> ValueChoice {
        switch self {
        case .one(let values): .one(values.map { $0.canonical(type) })
        case .many(let choices): .many(choices.map { $0.map { $0.canonical(type) } })
        case .list(let list): .list(list.canonical(.list(type, frozen: true)))
        case .tuples: self
        }
    }
}
