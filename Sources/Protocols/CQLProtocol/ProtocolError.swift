// SPDX-License-Identifier: Apache-2.0

/// The peer broke the protocol: CQL error code 0x000A. After a wrong frame the connection cannot be trusted, but for one that is
/// only too large.
package struct ProtocolError: Error, Equatable, CustomStringConvertible, Sendable {
    /// What was wrong, as a sentence for the peer's log.
    package let message: String
    /// The stream of the frame that was wrong; 0 where it is not known.
    package let stream: Int16
    /// The frame's protocol version, if that is not spoken.
    package let unsupportedVersion: UInt8?
    /// Whether the frame was only too large: it is passed over, and what follows can be read.
    package let isTooLarge: Bool

    package init(
        _ message: String,
        stream: Int16 = 0,
        unsupportedVersion: UInt8? = nil,
        isTooLarge: Bool = false
    ) {
        self.message = message
        self.stream = stream
        self.unsupportedVersion = unsupportedVersion
        self.isTooLarge = isTooLarge
    }

    package var isUnsupportedVersion: Bool { unsupportedVersion != nil }

    /// The same error for a frame of `stream`.
    package func on(stream: Int16) -> ProtocolError {
        ProtocolError(message, stream: stream, unsupportedVersion: unsupportedVersion, isTooLarge: isTooLarge)
    }

    /// The refusal of a protocol version. Drivers look for "unsupported protocol version" in it and
    /// try a lower one.
    package static func unsupported(version: UInt8, stream: Int16) -> ProtocolError {
        let spoken = ProtocolVersion.allCases.map(\.name).joined(separator: ", ")
        return ProtocolError(
            "Invalid or unsupported protocol version (\(version)); supported versions are (\(spoken))",
            stream: stream,
            unsupportedVersion: version
        )
    }

    /// The error as what a client receives. After a protocol error some drivers end the connection, with all that is under way
    /// on it.
    package var cqlError: CQLError { CQLError(isTooLarge ? .invalid : .protocolViolation, message) }

    package var description: String { message }
}
