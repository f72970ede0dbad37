// SPDX-License-Identifier: Apache-2.0

package import Bytes

extension TableSchema {
    /// Throws if the key of a row isn't made of values of this table's key columns. Those that are built here are; this is
    /// for keys that come from elsewhere.
    ///
    /// - Parameter scratch: memory that is written to.
    package func check(rowKey key: ByteView, scratch: inout ByteWriter) throws(MalformedBytes) {
        var reader = ByteReader(key)
        if partitionKey.count > 1 {
            scratch.removeAll()
            _ = try Key.readPartitionKey(from: &reader, into: &scratch)
            _ = try Key.splitPartitionKey(scratch.view, count: partitionKey.count)
        } else {
            reader.offset = Key.partitionLength(of: key)
        }
        guard try reader.readByte() == Key.clustered else { return }
        for column in clustering {
            scratch.removeAll()
            try Key.readComponent(of: column, from: &reader, into: &scratch)
        }
        guard reader.remaining == 1 else {
            throw MalformedBytes(offset: reader.offset, expected: "the end of a row's key")
        }
    }
}
