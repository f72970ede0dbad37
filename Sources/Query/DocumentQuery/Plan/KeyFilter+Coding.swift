// SPDX-License-Identifier: Apache-2.0

package import BSON

/// Replicas get a key filter as `{descending, weight, condition}`.
///
/// A condition is `{field, within: [lower, upper, …]}`, `{field, matches: regex}`, `{all: […]}` or `{any: […]}`.
extension KeyFilter {
    package var source: Document {
        ["descending": layout.source, "weight": .integer(weight), "condition": Condition.all(conditions).source]
    }

    /// Nil if the source is malformed.
    package convenience init?(source: Document) {
        guard let layout = KeyLayout(source: source["descending"]), case .int32(let weight)? = source["weight"],
            (0...1024).contains(weight), case .all(let conditions)? = source["condition"].flatMap(Condition.init(source:))
        else { return nil }
        self.init(conditions, layout, weight: Int(weight))
    }
}

extension KeyFilter.Condition {
    fileprivate var source: Value {
        switch self {
        case .within(let field, let ranges):
            let bounds: [Value] = ranges.flatMap { [Value.binary(subtype: 0, $0.lower), Value.binary(subtype: 0, $0.upper)] }
            return ["field": .integer(field), "within": .array(bounds)]
        case .matches(let field, let expression): return ["field": .integer(field), "matches": expression.source]
        case .all(let parts): return ["all": .array(parts.map(\.source))]
        case .any(let parts): return ["any": .array(parts.map(\.source))]
        }
    }

    fileprivate init?(source: Value) {
        guard let document = source.asDocument, let first = document.first else { return nil }
        if let sources = first.value.asArray {
            let parts: [KeyFilter.Condition] = sources.compactMap(Self.init(source:))
            guard parts.count == sources.count else { return nil }
            self = first.name == "any" ? .any(parts) : .all(parts)
            return
        }
        guard let field = KeyLayout.field(source: first.value) else { return nil }
        if case .regex(let pattern, let options)? = document["matches"] {
            guard let expression = try? RegularExpression(pattern: pattern, options: options) else { return nil }
            self = .matches(field: field, expression)
            return
        }
        guard let sources = document["within"]?.asArray else { return nil }
        let bounds: [[UInt8]] = sources.compactMap { if case .binary(_, let bytes) = $0 { bytes } else { nil } }
        guard bounds.count == sources.count, bounds.count.isMultiple(of: 2) else { return nil }
        self = .within(
            field: field,
            stride(from: 0, to: bounds.count, by: 2).map { TermRange(lower: bounds[$0], upper: bounds[$0 + 1]) }
        )
    }
}
