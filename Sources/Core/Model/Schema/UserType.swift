// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// A user-defined type: fields with names. Immutable; a change makes a new one.
///
/// One object for all that have the type, so that a `CQLType` stays small. What is stored goes by the fields' places and not by
/// their names: they may be renamed, and others may follow them.
package final class UserType: Sendable {
    package struct Field: Hashable, Sendable {
        package let name: String
        /// As it was declared; inside of a value it is frozen, whatever this says.
        package let type: CQLType

        package init(_ name: String, _ type: CQLType) {
            self.name = name
            self.type = type
        }
    }

    package let keyspace: String
    package let name: String
    package let fields: [Field]
    /// The types of the fields' values.
    package let types: [CQLType]
    /// How large it is with all that is inside of it.
    let extent: TypeExtent

    /// More fields, with those of types inside, than any type should have: what goes over a type goes over all of them, and a
    /// field's place is a number of 16 bits.
    package static let countMax = 32_767
    /// The deepest nesting of types inside of a type.
    package static let depthMax = 64

    package init(keyspace: String, name: String, fields: [Field]) {
        self.keyspace = keyspace
        self.name = name
        self.fields = fields
        types = fields.map(\.type.frozen)
        extent = TypeExtent(around: types)
    }

    /// Whether it is larger than a type may be.
    package var isTooLarge: Bool {
        extent.count > UserType.countMax || extent.depth > UserType.depthMax || extent.values > CQLType.valuesMax
    }

    /// The name as types have it, in quotes if it needs them.
    var text: String { CQLType.scalars[name] == nil ? CQLIdentifier.quotedIfNeeded(name) : CQLIdentifier.quoted(name) }

    /// The place of the field of a name; nil if there is none.
    package func place(of field: String) -> Int? { fields.firstIndex { $0.name == field } }

    /// Whether another definition is of the same type at another time.
    package func hasName(of other: UserType) -> Bool { name == other.name && keyspace == other.keyspace }

    /// The same type with a new definition of another that is inside of it.
    package func replacing(_ type: UserType) -> UserType {
        if hasName(of: type) { return type }
        let changed = fields.map { Field($0.name, $0.type.replacing(type)) }
        return changed == fields ? self : UserType(keyspace: keyspace, name: name, fields: changed)
    }

    /// Whether values of an earlier definition are values of this one: it has fields of the same types, and maybe more.
    package func agrees(with earlier: UserType) -> Bool {
        types.count >= earlier.types.count && zip(types, earlier.types).allSatisfy { $0.description == $1.description }
    }
}

extension UserType: Hashable {
    package static func == (a: UserType, b: UserType) -> Bool {
        a === b || (a.hasName(of: b) && a.fields == b.fields)
    }

    package func hash(into hasher: inout Hasher) {
        hasher.combine(keyspace)
        hasher.combine(name)
    }
}

// MARK: The path of a field's cell

extension UserType {
    /// What names the cell of a field in a column that isn't frozen: the field's place, in two bytes.
    package static func path(ofField place: Int) -> [UInt8] { ValueCoding.int16(Int16(truncatingIfNeeded: place)) }

    /// The place of the field whose cell has a path; nil if the type has no such field.
    package func place(ofPath path: ByteView) -> Int? {
        guard let place = Int16(cql: path), place >= 0, Int(place) < types.count else { return nil }
        return Int(place)
    }
}

/// How many types a type is made of, each counted wherever it stands, and how deep they are inside of each other.
struct TypeExtent: Sendable {
    private(set) var count = 1
    private(set) var depth = 1
    /// How many values are in one of the type, if nothing is null and each collection has one element; of more than
    /// `CQLType.valuesMax`, one more than that.
    private(set) var values = 1

    /// That of a type around others, each of which is there so many times.
    init(around types: [CQLType] = [], times: Int = 1) {
        var inside = 0
        for type in types {
            let inner = type.extent
            count += inner.count
            depth = max(depth, inner.depth + 1)
            inside += inner.values
        }
        values = min(max(inside, 1) * times, CQLType.valuesMax + 1)
    }
}

extension CQLType {
    fileprivate var extent: TypeExtent {
        switch self {
        case .list(let element, _), .set(let element, _): TypeExtent(around: [element])
        case .map(let key, let value, _): TypeExtent(around: [key, value])
        case .tuple(let types): TypeExtent(around: types)
        case .userDefined(let type, _): type.extent
        case .vector(let element, let dimension): TypeExtent(around: [element], times: dimension)
        default: TypeExtent()
        }
    }

    /// Whether vectors give its values more elements, all together, than they may have.
    package var hasTooManyValues: Bool { extent.values > CQLType.valuesMax }

    /// Adds the user-defined types that it is made of, each once and after those that are inside of it.
    package func addUserTypes(to found: inout [UserType]) {
        switch self {
        case .list(let element, _), .set(let element, _), .vector(let element, _): element.addUserTypes(to: &found)
        case .map(let key, let value, _):
            key.addUserTypes(to: &found)
            value.addUserTypes(to: &found)
        case .tuple(let types): for type in types { type.addUserTypes(to: &found) }
        case .userDefined(let type, _):
            guard !found.contains(where: { $0.hasName(of: type) }) else { return }
            for field in type.fields { field.type.addUserTypes(to: &found) }
            found.append(type)
        default: break
        }
    }

    /// Whether a user-defined type is this one or inside of it, whatever its definition.
    package func mentions(_ type: UserType) -> Bool {
        var found: [UserType] = []
        addUserTypes(to: &found)
        return found.contains { $0.hasName(of: type) }
    }

    /// The same with a new definition of a user-defined type.
    package func replacing(_ type: UserType) -> CQLType {
        replacingUserTypes { old, frozen in .userDefined(old.replacing(type), frozen: frozen) }
    }

    /// The same with tuples in the place of user-defined types, which may be dropped then.
    package var withoutUserTypes: CQLType {
        replacingUserTypes { type, _ in .tuple(type.types.map(\.withoutUserTypes)) }
    }

    /// The same with other types in the place of the user-defined ones that it names itself, not those inside of them.
    package func replacingUserTypes(_ other: (_ type: UserType, _ frozen: Bool) -> CQLType) -> CQLType {
        switch self {
        case .list(let element, let frozen): .list(element.replacingUserTypes(other), frozen: frozen)
        case .set(let element, let frozen): .set(element.replacingUserTypes(other), frozen: frozen)
        case .map(let key, let value, let frozen):
            .map(key.replacingUserTypes(other), value.replacingUserTypes(other), frozen: frozen)
        case .tuple(let types): .tuple(types.map { $0.replacingUserTypes(other) })
        case .userDefined(let type, let frozen): other(type, frozen)
        case .vector(let element, let dimension): .vector(element.replacingUserTypes(other), dimension: dimension)
        default: self
        }
    }
}

extension TableSchema {
    /// The user-defined types that its columns are made of, each after those that are inside of it.
    package var userTypes: [UserType] {
        var found: [UserType] = []
        for column in columns { column.type.addUserTypes(to: &found) }
        for column in droppedColumns { column.type.addUserTypes(to: &found) }
        return found
    }

    /// The same table with new definitions of user-defined types.
    package func replacing(_ types: [UserType]) -> TableSchema {
        changing(columns: columns.map { $0.changing(type: types.reduce($0.type) { $0.replacing($1) }) })
    }
}

extension KeyspaceSchema {
    /// The user-defined types, each after those that are inside of it.
    package var typesInOrder: [UserType] {
        var found: [UserType] = []
        for (_, type) in types.sorted(by: { $0.key < $1.key }) {
            CQLType.userDefined(type, frozen: true).addUserTypes(to: &found)
        }
        return found.compactMap { types[$0.name] }
    }
}
