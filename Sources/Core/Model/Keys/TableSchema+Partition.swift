// SPDX-License-Identifier: Apache-2.0

internal import Bytes

extension TableSchema {
    /// What the keys of a partition begin with.
    ///
    /// - Parameter texts: a value for each column of the partition key, as `CQLType.parse` takes it.
    package func partition(of texts: [String]) throws(ValueParseError) -> [UInt8] {
        var serialized = ByteWriter()
        for (column, text) in zip(partitionKey, texts) {
            let value = try column.type.parse(text: text)
            value.withView { view in
                if partitionKey.count == 1 {
                    serialized.append(view)
                } else {
                    Key.appendCompositePart(view, to: &serialized)
                }
            }
        }
        var key = ByteWriter()
        Key.appendPartition(serialized.view, to: &key)
        return key.array
    }
}
