// SPDX-License-Identifier: Apache-2.0

/// What the encoder knows of a table's types. A wrong layout costs only space, and the decoder needs none.
package struct TableLayout: Sendable {
    /// How the bytes of a value are split into fields.
    package enum Form: Sendable {
        case bytes
        case int1, int2, int4, int8, float, double, uuid, timeUUID
        /// A session, a position and a transaction number.
        case attempt
        /// In a key: bytes with an escaped terminator.
        case text, descendingText
        /// BSON, perhaps with a record key behind it.
        case document
        /// The ordered keys of BSON values.
        case orderedKeys

        /// The bytes of a value; 0 if they differ.
        var size: Int {
            switch self {
            case .int1: 1
            case .int2: 2
            case .int4, .float: 4
            case .int8, .double: 8
            case .uuid, .timeUUID: 16
            case .attempt: 28
            case .bytes, .text, .descendingText, .document, .orderedKeys: 0
            }
        }
    }

    package var partitionKey: Form = .bytes
    /// As the components of a key have them.
    package var clustering: [Form] = []
    /// By column id.
    package var cells: [Form] = []
    /// By index id: `orderedKeys` for an index with a definition, or else the form of its one component.
    package var terms: [UInt32: Form] = [:]

    package init() {}
}

/// What a field belongs to, for tools.
package enum ColumnOwner: Hashable, Sendable, BitwiseCopyable {
    /// The fields, shapes and sizes of the blocks.
    case structure
    case partitionKey
    case clustering(position: Int32)
    /// Write timestamps, TTLs and deletions.
    case times
    case cell(column: Int32)
    case term
    case address
}
