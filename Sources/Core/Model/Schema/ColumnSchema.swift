// SPDX-License-Identifier: Apache-2.0

/// What part a column plays in its table.
package enum ColumnKind: UInt8, Sendable, CaseIterable {
    case partitionKey = 0
    case clustering = 1
    case `static` = 2
    case regular = 3

    /// The name in `system_schema.columns.kind`.
    package var name: String {
        switch self {
        case .partitionKey: "partition_key"
        case .clustering: "clustering"
        case .static: "static"
        case .regular: "regular"
        }
    }
}

/// One column of a table.
package struct ColumnSchema: Hashable, Sendable {
    /// Names the column in cells. Never given to another column of the table; one that is dropped and added again
    /// with its type gets it back (`DropTimes`).
    package let id: UInt32
    /// The name, in the case that users see.
    package let name: String
    package let type: CQLType
    package let kind: ColumnKind
    /// The place among the partition key or the clustering columns, from 0; 0 for others.
    package let position: Int
    /// Whether a clustering column sorts descending.
    package let isDescending: Bool

    package init(
        id: UInt32,
        name: String,
        type: CQLType,
        kind: ColumnKind,
        position: Int = 0,
        isDescending: Bool = false
    ) {
        self.id = id
        self.name = name
        self.type = type
        self.kind = kind
        self.position = position
        self.isDescending = isDescending
    }

    package func changing(id: UInt32? = nil, name: String? = nil, type: CQLType? = nil) -> ColumnSchema {
        ColumnSchema(
            id: id ?? self.id,
            name: name ?? self.name,
            type: type ?? self.type,
            kind: kind,
            position: position,
            isDescending: isDescending
        )
    }

    /// Whether the column is a part of the primary key.
    package var isInKey: Bool { kind == .partitionKey || kind == .clustering }
}

/// A column that was dropped: what `system_schema.dropped_columns` shows.
package struct DroppedColumn: Hashable, Sendable {
    package let name: String
    package let type: CQLType
    package let kind: ColumnKind
    /// When it was dropped, in microseconds since 1970.
    package let droppedTime: Int64
    /// The id of the cells that `droppedTime` applies to; nil if all cells of the dropped column are deleted.
    package var id: UInt32?

    package init(name: String, type: CQLType, kind: ColumnKind, droppedTime: Int64, id: UInt32? = nil) {
        self.id = id
        self.name = name
        self.type = type
        self.kind = kind
        self.droppedTime = droppedTime
    }
}
