// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Model

/// A type as an SSTable names it: by Cassandra's Java classes.
struct CassandraType {
    private static let package: String = "org.apache.cassandra.db.marshal."

    private(set) var type: CQLType
    let isDescending: Bool
    /// The type of the hidden value column of a compact table that has key columns only.
    let isEmptyType: Bool
    /// Whether `type` only stands in for it, and may sort its values differently.
    let isCustom: Bool

    /// Returns nil for a malformed name.
    ///
    /// Custom types are blobs.
    init?(_ name: String) {
        let reversed = Self.arguments(of: "ReversedType", in: name)
        isDescending = reversed != nil
        let original = reversed?.first ?? name
        let name = original.replacing(Self.package + "DateType", with: "TimestampType")
            .replacing(Self.package + "LexicalUUIDType", with: "UUIDType")
        let outer = Self.outerClass(of: name)
        isEmptyType = outer == "EmptyType"
        let isComposed = ["ListType", "SetType", "MapType", "UserType", "TupleType", "VectorType", "FrozenType"].contains(outer)
        guard let parsed = TypeClassParser.type(name) ?? (isComposed ? nil : .blob) else { return nil }
        isCustom = name != original || (parsed == .blob && outer != "BytesType")
        switch parsed {
        case _ where outer == "FrozenType": type = parsed
        case .list(let element, _): type = .list(element, frozen: false)
        case .set(let element, _): type = .set(element, frozen: false)
        case .map(let key, let value, _): type = .map(key, value, frozen: false)
        case .userDefined(let definition, _): type = .userDefined(definition, frozen: false)
        default: type = parsed
        }
    }

    /// The type names of the columns of a partition key.
    static func components(ofKey name: String) -> [String] { arguments(of: "CompositeType", in: name) ?? [name] }

    private static func outerClass(of name: String) -> Substring { name.prefix { $0 != "(" }.split(separator: ".").last ?? "" }

    private static func arguments(of wrapper: String, in name: String) -> [String]? {
        guard outerClass(of: name) == wrapper, name.hasSuffix(")") else { return nil }
        var depth = 0
        let inner = name.drop { $0 != "(" }.dropFirst().dropLast()
        let parts = inner.split { character in
            depth += character == "(" ? 1 : character == ")" ? -1 : 0
            return character == "," && depth == 0
        }
        return parts.map(String.init)
    }

    var frozen: CassandraType {
        var copy = self
        copy.type = type.frozen
        return copy
    }

    /// Whether a column has a cell for each element.
    ///
    /// A counter has one cell in Cassandra.
    var isComplex: Bool { type.isMultiCell && type != .counter }

    /// The size of values that are stored without a length.
    var fixedLength: Int? { isEmptyType ? 0 : type.widthInVector }

    /// Whether its values can be stored unchanged in a column of another type.
    func fits(_ target: CQLType) -> Bool { type.isMultiCell == target.isMultiCell && Self.fits(type, target) }

    private static func fits(_ source: CQLType, _ target: CQLType) -> Bool {
        switch (source, target) {
        case (.ascii, .text): true
        case (.list(let a, _), .list(let b, _)), (.set(let a, _), .set(let b, _)): fits(a, b)
        case (.map(let a, let c, _), .map(let b, let d, _)): fits(a, b) && fits(c, d)
        case (.vector(let a, let m), .vector(let b, let n)): m == n && fits(a, b)
        case (.tuple(let a), .tuple(let b)): a.count == b.count && zip(a, b).allSatisfy(fits)
        case (.userDefined(let a, _), .userDefined(let b, _)):
            // Fields are stored by position. They may have been added or renamed since, but not moved.
            a.types.count <= b.types.count && zip(a.types, b.types).allSatisfy(fits)
                && a.fields.enumerated().allSatisfy { b.place(of: $1.name) ?? $0 == $0 }
        default: source == target
        }
    }
}

extension CQLType {
    /// The type with the fields of its user-defined types, since two of one name may differ.
    var definitionText: String {
        let definitions = userTypes.map { type in
            "\(type.name) (" + type.fields.map { "\($0.name) \($0.type)" }.joined(separator: ", ") + ")"
        }
        return definitions.isEmpty ? description : "\(self) with " + definitions.joined(separator: ", ")
    }

    private var userTypes: [UserType] {
        switch self {
        case .list(let element, _), .set(let element, _), .vector(let element, _): element.userTypes
        case .map(let key, let value, _): key.userTypes + value.userTypes
        case .tuple(let types): types.flatMap(\.userTypes)
        case .userDefined(let type, _): [type] + type.types.flatMap(\.userTypes)
        default: []
        }
    }
}
