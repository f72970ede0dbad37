// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

/// A change of one table, as the admin port gives it and a followed backup stores it (docs/internals/formats/tools.md).
package struct BackupRecord: Sendable, Equatable {
    package enum Kind: UInt8, Sendable {
        /// `key` is a row's key, and `value` the whole row before or after the write; empty if a CQL table has none.
        case document, row
        /// In all other kinds, `key` and `value` are the table's qualified name before and after.
        case create, rename, drop, truncate
        /// Columns were dropped or renamed.
        case alter
        /// Options or indexes have changed, and no row has.
        case redefine
        /// Rows have changed without records.
        case gap
        /// A restore has created the table, with rows that have no records.
        case load
        /// The records that follow with the same time are all rows of the table.
        case copy
        /// The records that follow continue the table's rows in the backup.
        case follow
        /// A definition has changed. `key` is its `definitionKey`, and `value` the edit that put the old one; empty if there was none.
        case definition
        /// A view of a collection was created, changed or dropped.
        case view
    }

    package let kind: Kind
    /// In microseconds since 1970.
    package let time: Int64
    /// The table's id.
    package let table: UUID
    package let key: [UInt8]
    package let value: [UInt8]

    package init(_ kind: Kind, time: Int64, table: UUID, key: [UInt8], value: [UInt8]) {
        self.kind = kind
        self.time = time
        self.table = table
        self.key = key
        self.value = value
    }

    package init(_ kind: Kind, time: Int64, table: UUID, name: String, newName: String? = nil) {
        self.init(kind, time: time, table: table, key: Array(name.utf8), value: Array((newName ?? name).utf8))
    }

    package var isWrite: Bool { kind == .document || kind == .row }
    package var isDefinition: Bool { kind == .definition || kind == .view }
    package var name: String { String(decoding: key, as: UTF8.self) }
    package var newName: String { String(decoding: value, as: UTF8.self) }

    package static func encoded(_ records: [BackupRecord]) -> [UInt8] {
        var writer = ByteWriter()
        for record in records {
            writer.append(record.kind.rawValue)
            writer.appendLittleEndian(record.time)
            writer.appendUUID(record.table)
            record.key.withView { writer.appendLengthPrefixed($0) }
            record.value.withView { writer.appendLengthPrefixed($0) }
        }
        return writer.array
    }

    package static func decoded(_ bytes: [UInt8]) throws(MalformedBytes) -> [BackupRecord] {
        try bytes.decodeAll { (reader) throws(MalformedBytes) in
            guard let kind = Kind(rawValue: try reader.readByte()) else {
                throw MalformedBytes(offset: reader.offset, expected: "a kind of record that this version knows")
            }
            let time: Int64 = try reader.readLittleEndian()
            let table = try reader.readUUID()
            let key = try reader.readLengthPrefixed().array
            return BackupRecord(kind, time: time, table: table, key: key, value: try reader.readLengthPrefixed().array)
        }
    }
}

extension SchemaEdit {
    /// Identifies the table or type that it puts, also across renames.
    package var definitionKey: String? {
        switch self {
        case .putTable(let table): table.id.description
        case .putType(let type): "\(type.keyspace).\(type.name)"
        default: nil
        }
    }
}

extension TableSchema {
    /// The key in the `extensions` of a table that a restore is filling.
    package static let restoreMark: String = "restore_in_progress"
    /// What the name of a staging table begins with. Sixteen hexadecimal digits follow.
    private static let stagingPrefix: String = "tmp_restore_"

    /// The name under which `restore --replace` fills a table before it takes the place of the one named `name`.
    package static func stagingName(for name: String) -> String {
        stagingPrefix + Array(name.utf8).withView { UUID(high: Checksum.xxh3($0), low: 0) }.digits.prefix(16)
    }

    package static func isStaging(name: String) -> Bool {
        name.hasPrefix(stagingPrefix) && name.utf8.count == stagingPrefix.utf8.count + 16
            && name.dropFirst(stagingPrefix.count).allSatisfy(\.isHexDigit)
    }
}
