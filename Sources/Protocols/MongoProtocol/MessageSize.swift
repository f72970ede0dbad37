// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// A message that breaks the protocol so that it can't be answered.
///
/// Its connection has to be closed.
package struct WireError: Error, Equatable, CustomStringConvertible {
    package let description: String

    package init(_ description: String) { self.description = description }
}

/// The operations of MongoDB's wire protocol that are still in use.
package enum WireOperation: Int32, Sendable {
    /// OP_REPLY, the answer to an OP_QUERY.
    case reply = 1
    /// OP_QUERY, with which older drivers open a connection.
    case query = 2004
    /// OP_MSG, for everything else in both directions.
    case message = 2013
}

/// The size of a message, read from its header so that it can be checked before memory is taken for the rest.
package struct MessageSize: Sendable {
    /// The largest message, before and after decompression.
    package static let limit = 48_000_000
    /// Length, request id, the id of the request that is answered, and the operation.
    static let header = 16
    /// OP_COMPRESSED adds the original operation, the original size and the compressor.
    static let compressedHeader = header + 9
    static let compressedOperation: Int32 = 2012

    /// The bytes on the wire, header included.
    package let length: Int
    /// The bytes behind the header after decompression; nil if the message is not compressed.
    let expandedLength: Int?
    /// The operation, which for OP_COMPRESSED is the original one.
    let operation: WireOperation

    /// The bytes that the message needs until it is answered.
    package var memory: Int { length + (expandedLength ?? 0) }

    /// Nil if `bytes` end within the header.
    package init?(startOfMessage bytes: ByteView) throws(WireError) {
        guard bytes.count >= Self.header else { return nil }
        func number(at offset: Int) -> Int32 { bytes.loadLittleEndian(offset, as: Int32.self) }
        let isCompressed = number(at: 12) == Self.compressedOperation
        let least = isCompressed ? Self.compressedHeader : Self.header
        length = Int(number(at: 0))
        guard (least...Self.limit).contains(length) else {
            throw WireError("a message's length is \(length); it must be from \(least) to \(Self.limit) bytes")
        }
        guard bytes.count >= least else { return nil }
        expandedLength = isCompressed ? Int(number(at: 20)) : nil
        if let expandedLength, !(1...Self.limit - Self.header).contains(expandedLength) {
            throw WireError("a compressed message expands to \(expandedLength) bytes; the limit is \(Self.limit)")
        }
        let code = number(at: isCompressed ? 16 : 12)
        guard let operation = WireOperation(rawValue: code) else {
            throw WireError("operation \(code) is not supported; use a driver that sends OP_MSG")
        }
        self.operation = operation
    }
}
