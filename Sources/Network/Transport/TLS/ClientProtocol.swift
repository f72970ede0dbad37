// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import CQLProtocol
internal import MongoProtocol

/// What a client port speaks, as far as it takes to refuse a client without TLS.
enum ClientProtocol: String {
    case cql = "CQL"
    case documents = "document"
    case http = "admin"

    /// The drivers of `Client` recognize it by the words "requires TLS".
    private static let reason: String = "this port requires TLS (client_encryption: required); connect with TLS"
    static let httpRefusal: HTTPResponse = HTTPResponse(
        status: 400,
        body: Array(#"{"error":"\#(reason)","kind":"bad_request"}"#.utf8)
    )

    /// The error that answers a request beginning with `start`; nil if too little of it has arrived.
    func plainRefusal(to start: ByteView) -> [UInt8]? {
        var reply: [UInt8] = []
        switch self {
        case .cql:
            guard start.count >= 4 else { return nil }
            let stream: Int16 = FrameDecoder.stream(of: start)
            var encoder: FrameEncoder = FrameEncoder()
            encoder.addRefusal(CQLError(.protocolViolation, Self.reason), stream: stream, toVersion: start[0] & 0x7F)
            encoder.withOutput { reply.append(contentsOf: $0.buffer) }
        case .documents:
            guard start.count >= 16 else { return nil }
            let id = start.loadLittleEndian(4, as: Int32.self)
            let operation = start.loadLittleEndian(12, as: Int32.self)
            let body: Document = [
                "ok": .double(0), "errmsg": .string(Self.reason), "code": .int32(17), "codeName": "ProtocolError",
            ]
            Envelope(WireOperation(rawValue: operation) ?? .message, requestID: id).reply(id: 1)
                .encode(CommandRequest(body: body)) { reply.append(contentsOf: $0.buffer) }
        case .http: return nil
        }
        return reply
    }
}
