// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// Asks a replica to write a mutation of one partition and to answer when it is durable.
///
///     body = timeout (varint, microseconds) mutation
///
/// The answer (`writeAnswer`) has no body.
package struct WriteRequest: MessageBody, Hashable {
    /// How long the coordinator will still wait, in microseconds: later, nobody needs the work.
    package var timeout: UInt64
    /// In the commit log's form.
    package var mutation: [UInt8]

    package init(timeout: UInt64, mutation: [UInt8]) {
        self.timeout = timeout
        self.mutation = mutation
    }

    package func append(to writer: inout ByteWriter) {
        writer.appendVarint(timeout)
        writer.append(mutation)
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        timeout = try reader.readVarint()
        mutation = try reader.readView(reader.remaining).array
    }

    /// Appends the whole message that asks for a write, which ends with the mutation.
    ///
    /// - Parameter timeout: in microseconds.
    package static func appendMessage(
        _ request: UInt64,
        epoch: UInt64,
        timeout: UInt64,
        mutation: ByteView,
        to writer: inout ByteWriter
    ) {
        writer.reserve(InternodeMessage.headerSize + Varint.lengthMax + mutation.count)
        InternodeMessage.Header(.write, request: request, epoch: epoch).append(to: &writer)
        writer.appendVarint(timeout)
        writer.append(mutation)
    }
}
