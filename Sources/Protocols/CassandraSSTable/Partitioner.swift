// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// The order of partitions in an SSTable.
///
/// Tholos gives every partition its Murmur3 token, whatever the source used.
enum Partitioner: String {
    case murmur3 = "Murmur3Partitioner"
    case random = "RandomPartitioner"
    case byteOrdered = "ByteOrderedPartitioner"
    case orderPreserving = "OrderPreservingPartitioner"

    /// Appends bytes that compare as this partitioner orders the key.
    func appendOrder(of key: ByteView, to writer: inout ByteWriter) {
        switch self {
        case .murmur3: writer.appendBigEndian(Token(partitionKey: key).biased)
        case .random:
            writer.appendBigEndian(SecureHash.md5.hash(key.array).withView { $0.loadBigEndian(0, as: Int128.self) }.magnitude)
        case .byteOrdered, .orderPreserving: break
        }
        Key.appendEscaped(key, to: &writer)
    }
}
