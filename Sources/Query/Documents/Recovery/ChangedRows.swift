// SPDX-License-Identifier: Apache-2.0

internal import AdminProtocol
internal import Bytes
internal import Node

/// The rows that a write to a table with `cdc` changes, as they are stored: documents cannot tell timestamps and paths.
///
///     rows = ( key before after )*      each with a varint length; an empty fragment is no row
struct ChangedRows: ~Copyable {
    typealias Row = (key: [UInt8], before: [UInt8], after: [UInt8])

    private(set) var bytes: ByteWriter = ByteWriter()

    mutating func add(before: PartitionChange.Row?, after: PartitionChange.Row?) {
        guard before?.fragment != after?.fragment, let key = (before ?? after)?.key else { return }
        for part in [key, before?.fragment ?? [], after?.fragment ?? []] { part.withView { bytes.appendLengthPrefixed($0) } }
    }

    /// Nil if the bytes are malformed.
    static func decoded(_ bytes: [UInt8]) -> [Row]? {
        try? bytes.decodeAll { (reader) throws(MalformedBytes) -> Row in
            let key = try reader.readLengthPrefixed().array
            let before = try reader.readLengthPrefixed().array
            return (key, before, try reader.readLengthPrefixed().array)
        }
    }
}
