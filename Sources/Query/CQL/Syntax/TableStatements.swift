// SPDX-License-Identifier: Apache-2.0

package import Model

/// How a column is shown to those who may not see it: `MASKED WITH …`.
package enum ColumnMask: Sendable {
    /// `MASKED WITH DEFAULT`.
    case standard
    /// `MASKED WITH f(…)`.
    case function(FunctionCall)
}

/// One condition after `CHECK`.
package struct ConstraintDefinition: Sendable {
    /// The column, a function, or `not_null`.
    package let name: Identifier
    package let isCall: Bool
    package let comparison: (sign: Relation.Operator, operand: Literal)?
}

/// A column as `CREATE TABLE` or `ALTER TABLE … ADD` describes it.
package struct ColumnDefinition: Sendable {
    package let name: Identifier
    package let type: TypeReference
    /// Whether `STATIC` was said.
    package let isStatic: Bool
    /// Its mask, if any.
    package let mask: ColumnMask?
    package let constraints: [ConstraintDefinition]
}

/// A primary key as written: `PRIMARY KEY ((a, b), c)`, or after a column.
package struct PrimaryKeyDefinition: Sendable {
    /// The columns of the partition key.
    package let partitionKey: [Identifier]
    package let clusteringColumns: [Identifier]
    /// Where the words `PRIMARY KEY` stand.
    package let position: SourcePosition
}

/// What follows `WITH` in the definition of a table or view.
package struct TableOptionsClause: Sendable {
    /// The order of one clustering column.
    package struct ClusteringOrder: Sendable {
        package let column: Identifier
        /// Whether `DESC` was said.
        package let isDescending: Bool
    }

    /// The `name = value` settings, `id` too.
    package var properties: [Property] = []
    /// `CLUSTERING ORDER BY (…)`.
    package var clusteringOrder: [ClusteringOrder] = []
    /// Where `COMPACT STORAGE` stands, if it does.
    package var compactStorage: SourcePosition?
}

/// `CREATE TABLE …`.
package struct CreateTableStatement: Sendable {
    package let table: QualifiedName
    /// Whether `IF NOT EXISTS` was said.
    package let ifNotExists: Bool
    /// The columns as they are listed.
    package let columns: [ColumnDefinition]
    /// Every primary key that is given; a table needs exactly one.
    package let primaryKeys: [PrimaryKeyDefinition]
    /// What follows `WITH`.
    package let options: TableOptionsClause
}

/// `CREATE TABLE … LIKE …`.
package struct CopyTableStatement: Sendable {
    package let table: QualifiedName
    package let ifNotExists: Bool
    package let source: QualifiedName
    package var copiesIndexes: Bool = false
    package var copiedLabels: [SchemaLabels.Kind] = []
    package var properties: [Property] = []
}

/// `COMMENT ON …` and `SECURITY LABEL ON …`.
package struct LabelStatement: Sendable {
    package enum Subject: Sendable {
        case keyspace(Identifier)
        case table(QualifiedName, column: Identifier?)
        case type(QualifiedName, field: Identifier?)
    }

    package let kind: SchemaLabels.Kind
    package let subject: Subject
    /// The name after `FOR`.
    package let provider: Identifier?
    /// Nil removes it.
    package let text: String?
}

/// `ALTER TABLE …`.
package struct AlterTableStatement: Sendable {
    /// One new name.
    package struct Renaming: Sendable {
        /// The name until now.
        package let from: Identifier
        /// The name from now on.
        package let to: Identifier
    }

    /// What is changed.
    package enum Change: Sendable {
        case addColumns([ColumnDefinition], ifNotExists: Bool)
        /// Drops columns, as of a write timestamp in microseconds if one is given.
        case dropColumns([Identifier], ifExists: Bool, timestamp: Literal?)
        case renameColumns([Renaming], ifExists: Bool)
        case alterType(Identifier, TypeReference)
        /// Gives a column a mask, or takes it away (nil).
        case mask(Identifier, ColumnMask?, ifExists: Bool)
        /// Replaces the constraints of a column; `DROP CHECK` has none.
        case constrain(Identifier, [ConstraintDefinition], ifExists: Bool)
        case dropCompactStorage
        case setProperties([Property])
    }

    package let table: QualifiedName
    /// Whether `IF EXISTS` was said of the table.
    package let ifExists: Bool
    /// What is changed.
    package let change: Change
}
