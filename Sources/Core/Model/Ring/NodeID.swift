// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// Names a node of a cluster for good, whatever addresses it has: its host id.
package struct NodeID: Hashable, Comparable, Sendable, CustomStringConvertible {
    package let uuid: UUID

    package init(_ uuid: UUID) { self.uuid = uuid }

    /// Written out as that of `UUID`, and for the same reason.
    package static func == (a: NodeID, b: NodeID) -> Bool { a.uuid == b.uuid }

    package static func < (a: NodeID, b: NodeID) -> Bool { a.uuid < b.uuid }

    package var description: String { uuid.description }
}

/// Where a node listens: an IP address and a port.
///
/// It is made of numbers alone: with an array, all shards would count references to the same ones, some for each message.
package struct NodeAddress: Hashable, Comparable, Sendable, CustomStringConvertible {
    /// The first 8 bytes of an IPv6 address; 0 for IPv4.
    private let high: UInt64
    /// The last 8 bytes, or the 4 of an IPv4 address.
    private let low: UInt64
    private let isIPv6: Bool
    package let port: UInt16

    /// - Parameter ip: 4 or 16 bytes.
    package init(ip: [UInt8], port: UInt16) {
        invariant(ip.count == 4 || ip.count == 16, "an IP address has 4 or 16 bytes")
        var (high, low) = (UInt64(0), UInt64(0))
        for byte in ip {
            high = high << 8 | low >> 56
            low = low << 8 | UInt64(byte)
        }
        self.high = high
        self.low = low
        isIPv6 = ip.count == 16
        self.port = port
    }

    /// The IP address: 4 or 16 bytes, in an array that is made for each call.
    package var ip: [UInt8] {
        let count = isIPv6 ? 16 : 4
        return (0..<count).map { index in
            let bit = 8 * (count - 1 - index)
            return UInt8(truncatingIfNeeded: bit < 64 ? low >> bit : high >> (bit - 64))
        }
    }

    /// The last byte of the IP address, in which the nodes of a cluster differ most.
    package var lastByte: UInt8 { UInt8(truncatingIfNeeded: low) }

    /// Written out as that of `UUID`, and for the same reason.
    package static func == (a: NodeAddress, b: NodeAddress) -> Bool {
        a.low == b.low && a.port == b.port && a.high == b.high && a.isIPv6 == b.isIPv6
    }

    /// Each message looks its sender up.
    package func hash(into hasher: inout Hasher) {
        hasher.combine((high &* 0x100_0000_01b3) ^ low ^ (UInt64(port) << 48))
    }

    package static func < (a: NodeAddress, b: NodeAddress) -> Bool {
        // Those of IPv4 come first.
        if a.isIPv6 != b.isIPv6 { return b.isIPv6 }
        return (a.high, a.low, a.port) < (b.high, b.low, b.port)
    }

    /// The address without the port, as `127.0.0.1` or `::1`.
    package var host: String { ip.withView { InetText.text($0) ?? "" } }

    /// `127.0.0.1:7000`, or `[::1]:7000`.
    package var description: String { isIPv6 ? "[\(host)]:\(port)" : "\(host):\(port)" }
}

/// Where a node stands: replicas are spread over data centers and, within each, over racks.
package struct NodeLocation: Hashable, Sendable, CustomStringConvertible {
    package let dataCenter: String
    package let rack: String

    package init(dataCenter: String, rack: String) {
        self.dataCenter = dataCenter
        self.rack = rack
    }

    package var description: String { "\(dataCenter):\(rack)" }
}
