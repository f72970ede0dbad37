// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// The host id of a node with a `node_name` is a version 8 UUID: its first half is a hash of the name, and the rest is random.
///
/// So a node with an empty disk has a new id, and still recognizes its former self in metadata of any version.
extension NodeID {
    init(name: String?, random: UUID) {
        let hash: UInt64? = name.map { Array($0.utf8).withView { Checksum.xxh3($0) } }
        self.init(hash.map { UUID(high: $0 & ~0xF000 | 0x8000, low: random.low) } ?? random)
    }

    /// Nil for a node without a name.
    var nameHash: UInt64? { uuid.high & 0xF000 == 0x8000 ? uuid.high : nil }

    /// Whether `other` is another id of the same name.
    func sharesName(with other: NodeID) -> Bool { self != other && nameHash != nil && nameHash == other.nameHash }
}
