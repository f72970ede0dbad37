// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// `$slice` or the positional `$` in the projection of `find`.
///
/// Both apply to the document that the rest of it gives.
struct ArraySelection: Sendable {
    enum Kind {
        case slice(start: Int?, count: Int)
        /// The element that matched the filter, in the first array on the path.
        case positional(Filter)
    }

    let path: ExpressionPath
    let kind: Kind

    func apply(to document: Document, original: Document, from index: Int = 0) throws -> Document {
        try charge(4 + document.size / 8)
        let (name, isLast) = (path.parts[index], index == path.parts.count - 1)
        func descend(_ value: Value) throws -> Value {
            try value.asDocument.map { .document(try apply(to: $0, original: original, from: index + 1)) } ?? value
        }
        guard let value = document[name] else { return document }
        guard let elements = value.asArray else { return isLast ? document : document.settingField(name, to: try descend(value)) }
        switch kind {
        case .slice(let start, let count):
            let result = isLast ? ArrayOperators.slice(elements, start: start, count: count) : .array(try elements.map(descend))
            return document.settingField(name, to: result)
        case .positional(let filter):
            guard let position = try filter.matchedPosition(in: original) else {
                throw DocumentError(
                    51246,
                    "the projection \((path.text + ".$").excerpt) needs a filter that matches an array element"
                )
            }
            guard position < elements.count else {
                throw DocumentError(51247, "the array \(path.text.excerpt) has no element \(position), where the filter matched")
            }
            return document.settingField(name, to: [elements[position]])
        }
    }
}
