// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Model

/// The mask of a column, ready to be applied or shown.
struct MaskFunction: Sendable {
    static let byName: [String: GenericFunction] = Dictionary(
        uniqueKeysWithValues: [GenericFunction.maskNull, .maskDefault, .maskReplace, .maskInner, .maskOuter, .maskHash].map {
            ($0.title, $0)
        }
    )

    private let function: GenericFunction
    private let arguments: [[UInt8]?]
    /// Of the column, and then of `arguments`.
    private let types: [CQLType]

    /// Nil if the column has no mask.
    init?(of column: ColumnSchema, in table: TableSchema) {
        guard let call = table.masks.byColumn[column.id] else { return nil }
        // A mask that this version does not know hides the whole value.
        let known: GenericFunction? = Self.byName[call.function].flatMap { function in
            (try? function.checkCount(call.arguments.count + 1, SourcePosition(line: 1, column: 0))).map { function }
        }
        function = known ?? .maskNull
        arguments = known == nil ? [] : call.arguments
        types = Self.types(of: function, on: column, count: arguments.count)
    }

    /// The type of the column, and then those of `count` further arguments.
    static func types(of function: GenericFunction, on column: ColumnSchema, count: Int) -> [CQLType] {
        var types: [CQLType] = [column.type]
        for _ in 0..<count { types.append(function.argumentType(after: types) ?? column.type) }
        return types
    }

    func apply(to value: [UInt8]?) throws(CQLError) -> [UInt8]? { try function.call([value] + arguments, types, types[0]) }

    func apply(to selector: Selector) -> Selector {
        .call(
            .generic(function, of: types, result: types[0]),
            [selector] + arguments.map { .constant($0.map { .constant($0) } ?? .null) }
        )
    }

    /// The clause of a column definition.
    var clause: String {
        let literals: [String] = zip(arguments, types.dropFirst()).map { value, type in
            value?.withView { type.literal($0) } ?? "null"
        }
        return "MASKED WITH system.\(function.title)(\(literals.joined(separator: ", ")))"
    }

    /// Its columns in `system_schema.column_masks`.
    var row: VirtualRows.Row {
        let values: [String] = zip(arguments, types.dropFirst()).map { value, type in
            guard let value else { return "" }
            return type == .text || type == .ascii ? String(decoding: value, as: UTF8.self) : value.withView { type.literal($0) }
        }
        return [
            "function_keyspace": ValueCoding.text("system"),
            "function_name": ValueCoding.text(function.title),
            "function_argument_types": ValueCoding.collection(types.dropFirst().map { ValueCoding.text($0.description) }),
            "function_argument_values": ValueCoding.collection(values.map { ValueCoding.text($0) }),
            "function_argument_nulls": ValueCoding.collection(arguments.map { ValueCoding.boolean($0 == nil) }),
        ]
    }
}

/// Rewrites selectors so that functions, aggregates and JSON only ever get masked values.
struct SelectorMasking {
    let table: TableSchema
    let slots: [ColumnSchema]

    /// The switch has no default, so that a new kind of selector does not compile without a decision.
    func masked(_ selector: Selector) -> Selector {
        switch selector {
        case .column(let slot): return MaskFunction(of: slots[slot], in: table)?.apply(to: selector) ?? selector
        // The token of a short key can be inverted.
        case .token:
            guard table.partitionKey.contains(where: table.isMasked) else { return selector }
            let key: [Selector] = table.partitionKey.map { column in
                slots.firstIndex { $0.id == column.id }.map { masked(.column($0)) } ?? .constant(.null)
            }
            return .call(.token(isComposite: key.count > 1), key)
        case .call(let function, let arguments): return .call(function, arguments.map(masked))
        case .cast(let inner, let from, let to): return .cast(masked(inner), from: from, to: to)
        case .part(let inner, let part): return .part(masked(inner), part)
        case .field(let inner, let place): return .field(masked(inner), place)
        // These would tell which elements and fields exist.
        case .partTime(let slot, _, _), .fieldTime(let slot, _, _), .elementWriteTimes(let slot), .elementTimesToLive(let slot):
            return table.isMasked(slots[slot]) ? .constant(.null) : selector
        case .writeTime, .timeToLive, .maxWriteTime, .livenessTime, .score, .constant, .aggregate: return selector
        }
    }

    func masked(_ aggregate: Aggregate) -> Aggregate {
        Aggregate(kind: aggregate.kind, argument: aggregate.argument.map(masked), type: aggregate.type)
    }
}

extension TableSchema {
    func isMasked(_ column: ColumnSchema) -> Bool { masks.byColumn[column.id] != nil }
}
