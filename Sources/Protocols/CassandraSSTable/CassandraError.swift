// SPDX-License-Identifier: Apache-2.0

internal import Environment

/// Why Cassandra's SSTables cannot be loaded.
package struct CassandraError: Error, Equatable, CustomStringConvertible {
    package enum Kind: Sendable {
        /// The wrong files were named, or they do not fit the table.
        case mismatch
        /// A file is damaged, incomplete or unreadable.
        case damage
    }

    package let kind: Kind
    package let description: String
    /// Whether it concerns only one well-formed partition, so that the others can still be read.
    package var isOfPartition: Bool = false

    static func mismatch(_ message: String) -> CassandraError { CassandraError(kind: .mismatch, description: message) }

    static func unreadable(_ error: FileError) -> CassandraError { CassandraError(kind: .damage, description: "\(error)") }

    static func damaged(_ path: String, at offset: Int, _ reason: String) -> CassandraError {
        CassandraError(kind: .damage, description: "\(path) is damaged at offset \(offset): \(reason)")
    }

    static func missing(_ path: String) -> CassandraError {
        CassandraError(kind: .damage, description: "\(path) is missing; copy all files of the SSTable, from a snapshot")
    }
}
