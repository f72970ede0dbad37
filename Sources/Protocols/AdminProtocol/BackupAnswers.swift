// SPDX-License-Identifier: Apache-2.0

/// The answer to `backupschema`.
package struct BackupSchema: Codable, Sendable, Equatable {
    /// Encoded schema edits, in base64.
    package var schema: String
    /// The same as CQL, for people.
    package var statements: String
    /// The roles as encoded schema edits, in base64; nil if the backup may not hold them.
    package var roles: String?
    /// What the backup leaves out.
    ///
    /// Nodes of release 0.1.0 send none.
    package var warnings: [String]?
    /// The databases that have a history; nil from a node that does not know `backuptime`.
    package var histories: [String]?

    package init(schema: String, statements: String) {
        self.schema = schema
        self.statements = statements
    }
}

/// The answer to `backuprows`.
package struct BackupRows: Codable, Sendable, Equatable {
    /// Mutations, in base64.
    package var blocks: [String]
    /// The number of live rows in them.
    package var rows: Int
    /// The argument `from` of the next request; nil at the end of the table.
    package var next: String?

    package init(blocks: [String], rows: Int, next: String?) {
        self.blocks = blocks
        self.rows = rows
        self.next = next
    }
}

/// The answer to the steps of a restore.
package struct RestoreStep: Codable, Sendable, Equatable {
    package var warnings: [String]
    /// The roles that `restoreroles` creates.
    package var roles: [String]?

    package init(warnings: [String] = []) { self.warnings = warnings }
}

/// The answer to `backuptime`.
package struct BackupTime: Codable, Sendable, Equatable {
    /// In microseconds since 1970. It is closed in all of `databases`.
    package var time: Int64
    /// The databases that have a history.
    package var databases: [String]

    package init(time: Int64, databases: [String]) { (self.time, self.databases) = (time, databases) }
}

/// The answer to `backupchanges`.
package struct BackupChanges: Codable, Sendable, Equatable {
    package struct Table: Codable, Sendable, Equatable {
        package var id: String
        /// Mutations, in base64.
        package var blocks: [String]

        package init(id: String, blocks: [String]) { (self.id, self.blocks) = (id, blocks) }
    }

    package var tables: [Table] = []
    /// The argument `from` of the next request; nil at the end.
    package var next: String?
    /// Whether the history no longer reaches back to `after`.
    package var isLost: Bool = false

    package init() {}
}
