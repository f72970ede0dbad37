// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Model

extension SQLSelect.Literal {
    /// The filter for the documents whose `_id` SQL may take for one of the literals.
    ///
    /// A sample does not show that all ids have one type. If 7 and "7" both exist, the answer needs both, or at least a warning.
    ///
    /// - Parameter ids: the literals as values of the type that the sample has.
    static func idFilter(for literals: [SQLSelect.Literal], as ids: [Value]) -> Value {
        let others: [Value] = zip(literals, ids).flatMap { literal, id in
            literal.readings.filter { $0.type != id.type && !($0.isNumber && id.isNumber) }
        }
        return ["_id": ["$in": .array(ids + others)]]
    }

    /// The values that are spelled like it.
    private var readings: [Value] {
        let spelling: String = if case .string(let unquoted) = self { unquoted } else { text }
        let uuid: Value? = (try? CQLType.uuid.parse(text: spelling)).flatMap { $0.count == 16 ? .binary(subtype: 4, $0) : nil }
        let others: [Value?] = [Int64(spelling).map(Value.int64), ObjectID(hex: spelling).map(Value.objectID), uuid]
        return [.string(spelling)] + others.compactMap(\.self)
    }
}
