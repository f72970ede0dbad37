// SPDX-License-Identifier: Apache-2.0

/// The entries of a CQL map or of a document, in their stored order.
///
/// Use it as a property in place of a `Dictionary`, which has no order and takes two strings for the same key if they differ only in
/// Unicode normalization.
public struct TholosMap<Key: Codable & Sendable, Value: Codable & Sendable>: Codable, Sendable {
    /// The keys and their values.
    public var entries: [(key: Key, value: Value)]

    /// Creates a map of these entries.
    public init(_ entries: [(key: Key, value: Value)] = []) { self.entries = entries }

    /// Reads alternating keys and values.
    public init(from decoder: any Decoder) throws {
        var container = try decoder.unkeyedContainer()
        entries = []
        while !container.isAtEnd { entries.append((try container.decode(Key.self), try container.decode(Value.self))) }
    }

    /// Writes alternating keys and values.
    public func encode(to encoder: any Encoder) throws {
        var container = encoder.unkeyedContainer()
        for (key, value) in entries {
            try container.encode(key)
            try container.encode(value)
        }
    }
}

extension TholosMap: MapCoded {
    var count: Int { entries.count }
}
