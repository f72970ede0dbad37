// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
package import Model

extension CQLType {
    /// Whether durations, which have no order, are in values of the type.
    package var containsDuration: Bool {
        switch self {
        case .duration: true
        case .list(let element, _), .set(let element, _), .vector(let element, _): element.containsDuration
        case .map(let key, let value, _): key.containsDuration || value.containsDuration
        case .tuple(let elements): elements.contains(where: \.containsDuration)
        case .userDefined(let type, _): type.types.contains(where: \.containsDuration)
        default: false
        }
    }

    /// Refuses what needs an order if there are durations in values of the type.
    ///
    /// - Parameters:
    ///   - what: how messages call it.
    ///   - plain: the message for a duration by itself, if it isn't as the others.
    func requireOrder(for what: String, plain: String? = nil) throws(CQLError) {
        guard containsDuration else { return }
        if isCollection { throw .invalid("\(what) are not supported on collections containing durations") }
        if isUserDefined { throw .invalid("\(what) are not supported on UDTs containing durations") }
        if case .tuple = self { throw .invalid("\(what) are not supported on tuples containing durations") }
        throw .invalid(plain ?? "\(what) are not supported on duration columns")
    }
}

extension ColumnDefinition {
    /// The type that is meant, as a column may have it.
    func resolvedType(_ userTypes: UserTypes) throws(CQLError) -> CQLType {
        let type = try type.resolved(userTypes)
        try Self.checkElements(of: type)
        // Each field is one cell.
        if case .userDefined(let definition, false) = type, definition.fields.contains(where: \.type.isMultiCell) {
            throw .invalid("Non-frozen UDTs with nested non-frozen collections are not supported for column \(name.name)")
        }
        return type
    }

    /// Refuses types that need an order where there is none, and counters inside of tuples.
    static func checkElements(of type: CQLType) throws(CQLError) {
        switch type {
        case .set(let element, _):
            if element == .duration {
                throw .invalid("Durations are not allowed inside sets: \(type)")
            }
            try checkElements(of: element)
        case .map(let key, let value, _):
            if key == .duration {
                throw .invalid("Durations are not allowed as map keys: \(type)")
            }
            try checkElements(of: key)
            try checkElements(of: value)
        case .list(let element, _), .vector(let element, _): try checkElements(of: element)
        case .tuple(let elements):
            if elements.contains(.counter) {
                throw .invalid("Counters are not allowed inside tuples: \(type)")
            }
            for element in elements { try checkElements(of: element) }
        default: break
        }
    }
}
