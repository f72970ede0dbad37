// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol

/// What a server asks of the first messages of a connection (native protocol, section 4.1.1).
enum Handshake {
    /// What stands against a request that comes before STARTUP, or against a second STARTUP; nil if nothing does. The client may
    /// go on: what was agreed holds, also for answers that are under way.
    static func outOfTurn(_ header: FrameHeader, isStarted: Bool) -> ProtocolError? {
        let opcode = header.opcode
        if isStarted {
            guard opcode == .startup else { return nil }
            return ProtocolError("Unexpected message STARTUP, the connection is already initialized", stream: header.stream)
        }
        if opcode == .startup || opcode == .options { return nil }
        return ProtocolError("Unexpected message \(opcode.name), expecting STARTUP or OPTIONS", stream: header.stream)
    }

    /// What stands against a request between AUTHENTICATE and AUTH_SUCCESS; nil if nothing does.
    static func beforeLogin(_ header: FrameHeader) -> ProtocolError? {
        if header.opcode == .authResponse || header.opcode == .options { return nil }
        return ProtocolError("Unexpected message \(header.opcode.name), expecting SASL_RESPONSE", stream: header.stream)
    }

    /// The compression that the options of a STARTUP ask for.
    ///
    /// - Throws: when that or their version of CQL isn't supported.
    static func codec(agreedBy options: [String: String], _ message: RequestMessage) throws(ProtocolError) -> Codec {
        let stream = message.stream
        guard let cqlVersion = options["CQL_VERSION"] else {
            throw ProtocolError("Missing value CQL_VERSION in STARTUP message", stream: stream)
        }
        guard let major = Int(cqlVersion.prefix { $0 != "." }), major >= 3 else {
            throw ProtocolError("CQL version \(cqlVersion) is not supported; the lowest is 3.0.0", stream: stream)
        }
        switch options["COMPRESSION"]?.lowercased() {
        case nil, "": return .none
        case "lz4": return .lz4
        case "snappy" where message.version != .v5: return .snappy
        case let name?:
            let text = "Unknown or unsupported compression algorithm \(name) in protocol \(message.version.name)"
            throw ProtocolError(text, stream: stream)
        }
    }
}
