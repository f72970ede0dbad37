// SPDX-License-Identifier: Apache-2.0

package import Model

/// Values hold their fields by position, so the order of the names matters even where the fields' types agree.
extension CQLType {
    private var innerTypes: [CQLType] {
        switch self {
        case .list(let element, _), .set(let element, _), .vector(let element, _): [element]
        case .map(let key, let value, _): [key, value]
        case .tuple(let types): types
        case .userDefined(let type, _): type.types
        default: []
        }
    }

    private var ownFieldNames: [String] {
        guard case .userDefined(let type, _) = self else { return [] }
        return type.fields.map(\.name)
    }

    /// The names of the fields at every depth, in order.
    package var nestedFieldNames: [String] { ownFieldNames + innerTypes.flatMap(\.nestedFieldNames) }

    /// Whether a field of an earlier type has another position in this one, at any depth.
    package func movesFields(of earlier: CQLType) -> Bool {
        let names = Set(ownFieldNames)
        return zip(ownFieldNames, earlier.ownFieldNames).contains { $0 != $1 && names.contains($1) }
            || zip(innerTypes, earlier.innerTypes).contains { $0.movesFields(of: $1) }
    }
}
