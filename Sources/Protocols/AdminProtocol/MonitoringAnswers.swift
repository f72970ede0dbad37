// SPDX-License-Identifier: Apache-2.0

/// The answer to `doctor`.
package struct ProblemList: Codable, Sendable, Equatable {
    package enum Severity: String, Codable, Sendable {
        case critical, warning
    }

    package struct Problem: Codable, Sendable, Equatable {
        /// A stable name for programs, such as `node_down`.
        package let kind: String
        package let severity: Severity
        package let text: String
        /// What to do about it.
        package let advice: String

        package init(kind: String, severity: Severity, text: String, advice: String) {
            (self.kind, self.severity, self.text, self.advice) = (kind, severity, text, advice)
        }
    }

    /// The critical ones first.
    package let problems: [Problem]
    /// States that an operator has chosen and should not forget; absent if there are none.
    package let notes: [String]?

    package init(problems: [Problem], notes: [String] = []) {
        self.problems = problems
        self.notes = notes.isEmpty ? nil : notes
    }
}

/// The answer to `toppartitions`.
package struct TopPartitionList: Codable, Sendable, Equatable {
    package struct Frequent: Codable, Sendable, Equatable {
        package let keyspace: String
        package let table: String
        package let key: String
        /// The true count is between `count - error` and `count`.
        package let count: Int
        package let error: Int

        package init(keyspace: String, table: String, key: String, count: Int, error: Int) {
            (self.keyspace, self.table, self.key, self.count, self.error) = (keyspace, table, key, count, error)
        }
    }

    package struct Large: Codable, Sendable, Equatable {
        package let keyspace: String
        package let table: String
        package let key: String
        /// Uncompressed.
        package let bytes: Int
        package let rows: Int

        package init(keyspace: String, table: String, key: String, bytes: Int, rows: Int) {
            (self.keyspace, self.table, self.key, self.bytes, self.rows) = (keyspace, table, key, bytes, rows)
        }
    }

    /// How long reads and writes were sampled.
    package let milliseconds: Int
    package var reads: [Frequent] = []
    package var writes: [Frequent] = []
    package var largest: [Large] = []

    package init(milliseconds: Int) { self.milliseconds = milliseconds }
}

/// The answer to `historystats`.
package struct HistoryStatistics: Codable, Sendable, Equatable {
    package struct Database: Codable, Sendable, Equatable {
        package let name: String
        /// On this node.
        package let bytes: Int
        /// The time from which the history is complete, in microseconds since 1970; nil while it is being started.
        package let horizon: Int64?

        package init(name: String, bytes: Int, horizon: Int64?) { (self.name, self.bytes, self.horizon) = (name, bytes, horizon) }
    }

    package var databases: [Database] = []
    package var retentionSeconds: Int = 0
    /// Nil if the size has no limit.
    package var bytesMax: Int?
    package var openTransactions: Int = 0
    package var openChangeStreams: Int = 0
    package var openWrites: Int = 0
    /// When the last whole backup through this node began, in seconds since 1970; nil if there was none.
    package var lastBackup: Int64?
    /// Up to when `backup --follow` has saved the history through this node, in seconds since 1970; nil if it never has.
    package var followedBackup: Int64?

    package init() {}
}
