// SPDX-License-Identifier: Apache-2.0

/// A set of Cassandra's permissions.
///
/// The bits are stored (docs/internals/formats/node.md).
package struct Permissions: OptionSet, Hashable, Sendable {
    package let rawValue: UInt16

    package init(rawValue: UInt16) { self.rawValue = rawValue }

    package static var create: Permissions { Permissions(rawValue: 1 << 0) }
    package static var alter: Permissions { Permissions(rawValue: 1 << 1) }
    package static var drop: Permissions { Permissions(rawValue: 1 << 2) }
    package static var select: Permissions { Permissions(rawValue: 1 << 3) }
    package static var modify: Permissions { Permissions(rawValue: 1 << 4) }
    package static var authorize: Permissions { Permissions(rawValue: 1 << 5) }
    package static var describe: Permissions { Permissions(rawValue: 1 << 6) }
    package static var execute: Permissions { Permissions(rawValue: 1 << 7) }
    package static var unmask: Permissions { Permissions(rawValue: 1 << 8) }
    package static var selectMasked: Permissions { Permissions(rawValue: 1 << 9) }
    package static var all: Permissions { Permissions(rawValue: 1 << 10 - 1) }

    /// By bit, which is also the order in which Cassandra lists them.
    private static let names: [String] = [
        "CREATE", "ALTER", "DROP", "SELECT", "MODIFY", "AUTHORIZE", "DESCRIBE", "EXECUTE", "UNMASK", "SELECT_MASKED",
    ]

    /// The permission with this CQL name, in any case.
    package init?(name: String) {
        guard let bit = Self.names.firstIndex(of: name.uppercased()) else { return nil }
        rawValue = 1 << bit
    }

    /// The CQL names of the members.
    package var names: [String] { Self.names.indices.filter { rawValue >> $0 & 1 == 1 }.map { Self.names[$0] } }
}
