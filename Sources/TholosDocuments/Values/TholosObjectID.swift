// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment
internal import Synchronization
package import TholosClient

/// BSON's ObjectId, which a document without an `_id` gets.
public struct TholosObjectID: Hashable, Sendable, Codable, LosslessStringConvertible {
    private static let counter: Atomic<UInt64> = Atomic(SystemRandom().next())

    let id: ObjectID

    /// Creates a new id.
    public init() {
        let seconds = UInt32(truncatingIfNeeded: SystemClock().secondsSinceEpoch())
        id = ObjectID(seconds: seconds, rest: Self.counter.wrappingAdd(1, ordering: .relaxed).newValue)
    }

    /// Nil unless the text is 24 hexadecimal digits.
    public init?(_ description: String) {
        guard let id = ObjectID(hex: description) else { return nil }
        self.id = id
    }

    /// The 24 hexadecimal digits.
    public var description: String { id.description }

    /// Outside of the database, reads a string of the digits.
    public init(from decoder: any Decoder) throws {
        let container = try decoder.singleValueContainer()
        guard let parsed = TholosObjectID(try container.decode(String.self)) else {
            throw DecodingError.dataCorruptedError(in: container, debugDescription: "expected 24 hexadecimal digits")
        }
        self = parsed
    }

    /// Outside of the database, writes a string of the digits.
    public func encode(to encoder: any Encoder) throws { try description.encode(to: encoder) }
}

extension TholosObjectID: DirectlyCoded {
    package init?(coded: CodedValue) {
        guard case .objectID(let id)? = coded.origin as? Value else { return nil }
        self.id = id
    }

    package func coded() -> CodedValue { CodedValue(.other, origin: Value.objectID(id)) }
}
