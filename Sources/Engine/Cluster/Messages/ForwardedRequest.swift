// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

/// A write or a step of Paxos that one replica passes on to others. Each of them answers the coordinator directly.
///
///     body = coordinator (16) count (varint) target (16)* message
package struct ForwardedRequest: MessageBody, Hashable {
    package let coordinator: NodeID
    /// The nodes to which the receiver passes it on.
    package let targets: [NodeID]
    package let message: InternodeMessage

    package init(coordinator: NodeID, targets: [NodeID], message: InternodeMessage) {
        self.coordinator = coordinator
        self.targets = targets
        self.message = message
    }

    package func append(to writer: inout ByteWriter) {
        writer.appendUUID(coordinator.uuid)
        writer.appendVarint(targets.count)
        for target in targets { writer.appendUUID(target.uuid) }
        message.append(to: &writer)
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        coordinator = NodeID(try reader.readUUID())
        var targets: [NodeID] = []
        for _ in 0..<(try reader.readCount(max: reader.remaining / 16)) { targets.append(NodeID(try reader.readUUID())) }
        self.targets = targets
        let offset = reader.offset
        message = try InternodeMessage(decoding: try reader.readView(reader.remaining))
        guard message.kind == .write || message.kind == .paxos else {
            throw MalformedBytes(offset: offset, expected: "a write or a step of Paxos")
        }
    }
}
