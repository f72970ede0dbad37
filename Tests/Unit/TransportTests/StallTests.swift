// SPDX-License-Identifier: Apache-2.0

import BSON
import Bytes
import CQLProtocol
import Model
import MongoProtocol
import Testing

@testable import Reactor
@testable import SteppedNetwork
@testable import Transport

/// Clients that stall within a request or a reply, on each port.
@Suite struct StallTests {
    enum Port: CaseIterable {
        case cql
        case documents
        case admin
    }

    /// Answers each command with its own body.
    private final class Echo: DocumentRequestHandler {
        func run(_ request: CommandRequest) async -> Document { request.body }
        func reply(to error: DocumentError) -> Document { ["ok": 0.0] }
        func close() {}
    }

    /// A server with room for one long request, whose answer is as long.
    private struct Server {
        let stepped: SteppedLoop
        let request: [UInt8]
        /// With so many bytes of the request, a client has room for it or waits for that.
        let startCount: Int
        let connect: () throws -> RawPeer

        /// Connects a client that sends the first bytes of the request.
        func begin(_ count: Int) throws -> RawPeer {
            let peer = try connect()
            peer.received = []
            peer.send(request.prefix(count))
            try stepped.settle { peer.link.receivedByteCount >= startCount }
            return peer
        }

        func stall() throws -> RawPeer { try begin(startCount) }

        func waitForAnswer(to peer: RawPeer) throws { try stepped.settle { peer.received.count > StallTests.size } }
    }

    private static let size: Int = 3 << 20

    private func withServer(_ port: Port, space: Int = size, _ body: (Server) throws -> Void) throws {
        try SteppedLoop.run { stepped in
            let (request, serve) =
                switch port {
                case .cql: cql(on: stepped, space: space)
                case .documents: documents(on: stepped, space: space)
                case .admin: admin(on: stepped, space: space)
                }
            let startCount = port == .admin ? LargeMessageSpace.sizeMin + 100 : 1000
            let server = Server(stepped: stepped, request: request, startCount: startCount) {
                let peer = try stepped.connect()
                serve(peer)
                return peer
            }
            try body(server)
        }
    }

    private var text: String { String(repeating: "x", count: Self.size) }

    private func cql(on stepped: SteppedLoop, space: Int) -> ([UInt8], (RawPeer) -> Void) {
        func frame(_ request: Request) -> [UInt8] {
            var encoder = FrameEncoder(version: .v4)
            encoder.add(request, stream: 0)
            return encoder.withOutput { $0.array }
        }
        var settings = CQLServerSettings(shards: ShardMap(count: 1))
        settings.requestSpaceMax = space
        let core = CQLServer.Core(settings: settings, handler: ToyHandler(), loops: LoopGroup([stepped.loop]))
        func serve(_ peer: RawPeer) {
            core.listener.serve(peer.link, speaking: .cql, core.makeHandler)
            peer.send(frame(.startup(["CQL_VERSION": "3.0.0"])))
        }
        return (frame(.query("\(text) \(Self.size)", QueryParameters())), serve)
    }

    private func documents(on stepped: SteppedLoop, space: Int) -> ([UInt8], (RawPeer) -> Void) {
        var settings = DocumentServerSettings()
        settings.requestSpaceMax = space
        let listener = ClientListener<DocumentConnectionHandler>(settings, loops: LoopGroup([stepped.loop]))
        let (pool, largeMessages) = (CommandPool(stepped.loop), LargeMessageSpace(sizeMax: space))
        func serve(_ peer: RawPeer) {
            listener.serve(peer.link, speaking: .documents) {
                DocumentConnectionHandler($0, $1, handler: Echo(), listener, settings, pool, largeMessages)
            }
        }
        var request: [UInt8] = []
        Envelope(requestID: 1).encode(CommandRequest(body: ["insert": .string(text)])) { request += $0.array }
        return (request, serve)
    }

    private func admin(on stepped: SteppedLoop, space: Int) -> ([UInt8], (RawPeer) -> Void) {
        var settings = HTTPServerSettings()
        settings.bodyLimit = { _ in Self.size }
        settings.bodySpace = space
        let gate: HTTPServer.Gate = { _ in .accept { HTTPResponse(status: 200, body: $0.body) } }
        let state = HTTPServerState(settings, name: "a test", gate: gate, loop: stepped.loop)
        return (Array("POST / HTTP/1.1\r\nContent-Length: \(Self.size)\r\n\r\n\(text)".utf8), { state.admit($0.link) })
    }

    @Test(arguments: Port.allCases) func stalledRequestsLetOthersPassAndCanStillEnd(port: Port) throws {
        try withServer(port) { server in
            let paused = try [server.stall(), server.stall()]
            let other = try server.begin(.max)
            #expect(other.received.isEmpty)
            server.stepped.advance(seconds: 2)
            try server.waitForAnswer(to: other)
            server.stepped.advance(seconds: 50)
            for peer in paused { peer.send(server.request.dropFirst(server.startCount)) }
            for peer in paused { try server.waitForAnswer(to: peer) }
        }
    }

    @Test(arguments: Port.allCases) func aTricklingRequestLetsOthersPass(port: Port) throws {
        try withServer(port) { server in
            let (slow, other) = (try server.stall(), try server.begin(.max))
            for _ in 0..<8 {
                slow.send([UInt8(ascii: "x")])
                server.stepped.advance(nanoseconds: 250_000_000)
            }
            try server.waitForAnswer(to: other)
            #expect(slow.link.isOpen)
        }
    }

    @Test(arguments: Port.allCases, [false, true]) func aRequestTooLargeToParkIsDroppedOnlyForOthers(
        port: Port,
        isAwaited: Bool
    ) throws {
        try withServer(port, space: 2 << 20) { server in
            let stalled = try server.begin(Self.size - 1000)
            try server.stepped.settle { stalled.link.receivedByteCount >= Self.size - 1000 }
            let other = isAwaited ? try server.stall() : nil
            server.stepped.advance(seconds: 2)
            #expect(stalled.link.isOpen)
            server.stepped.advance(seconds: isAwaited ? 2 : 57)
            #expect(stalled.link.isOpen == !isAwaited && other?.link.isOpen != false)
            server.stepped.advance(seconds: 2)
            #expect(!stalled.link.isOpen)
        }
    }

    @Test(arguments: Port.allCases) func aParkedRequestTimesOut(port: Port) throws {
        try withServer(port) { server in
            let (vanished, other) = (try server.stall(), try server.begin(.max))
            server.stepped.advance(seconds: 2)
            try server.waitForAnswer(to: other)
            server.stepped.advance(seconds: 59)
            #expect(!vanished.link.isOpen)
        }
    }

    @Test(arguments: Port.allCases) func aClientStaysWhileItReadsFromTheSystemsBuffer(port: Port) throws {
        try withServer(port) { server in
            let reader = try server.connect()
            reader.allow(1000)
            reader.linkSocket.bufferedCount = 1000
            reader.send(server.request)
            try server.stepped.settle { reader.link.unsentByteCount > 0 }
            for _ in 0..<3 {
                reader.linkSocket.bufferedCount -= 1
                server.stepped.advance(seconds: 59)
                #expect(reader.link.isOpen)
            }
            server.stepped.advance(seconds: 2)
            #expect(!reader.link.isOpen)
        }
    }
}
