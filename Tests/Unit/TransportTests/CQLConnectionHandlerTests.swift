// SPDX-License-Identifier: Apache-2.0

import Access
import Bytes
import CQLProtocol
import Environment
import Model
import Testing

@testable import Reactor
@testable import SteppedNetwork
@testable import Transport

/// A server without a port.
private typealias SteppedServer = (core: CQLServer.Core, stepped: SteppedLoop)

/// Accepts every token.
private struct OpenDoor: CQLAuthenticator {
    let className: String = "OpenDoor"

    func logIn(token: [UInt8], client: String, _ done: @escaping @Sendable (Result<Principal, CQLError>) -> Void) {
        done(.success(.unrestricted))
    }

    func isLoggedIn(_ principal: Principal) -> Bool { true }

    func noteRefusal(of opcode: Opcode, client: String) {}
}

/// Connections whose socket and time are the test's.
@Suite("A client's connection, step by step")
struct CQLConnectionHandlerTests {
    /// Gives `body` a client that has started, and the connections that there are: its own.
    private func withClient(
        of handler: ToyHandler = ToyHandler(),
        space: AnswerSpace = AnswerSpace(sizeMax: .max),
        _ body: (RawPeer, ConnectionRegistry<CQLConnectionHandler>) throws -> Void
    ) throws {
        try withCore(of: handler, { $0.answerSpace = space }) { try connect(to: $0, body) }
    }

    /// Gives `body` what clients can be connected to.
    private func withCore(
        of handler: ToyHandler,
        _ change: (inout CQLServerSettings) -> Void,
        _ body: (SteppedServer) throws -> Void
    ) throws {
        var settings = CQLServerSettings(shards: ShardMap(count: 1))
        change(&settings)
        try SteppedLoop.run { try body((CQLServer.Core(settings: settings, handler: handler, loops: LoopGroup([$0.loop])), $0)) }
    }

    /// The client leaves after `body`.
    private func connect(
        to server: SteppedServer,
        options: [String: String] = [:],
        _ body: (RawPeer, ConnectionRegistry<CQLConnectionHandler>) throws -> Void
    ) throws {
        let peer = try server.stepped.connect()
        server.core.listener.serve(peer.link, speaking: .cql, server.core.makeHandler)
        send(.startup(["CQL_VERSION": "3.0.0"].merging(options) { $1 }), on: peer)
        try body(peer, server.core.registry(0))
        peer.socket.shutDown()
        server.stepped.settle()
    }

    private func frames(_ request: Request, count: Int = 1) -> [UInt8] {
        var encoder = FrameEncoder(version: .v4)
        for _ in 0..<count { encoder.add(request, stream: 0) }
        return encoder.withOutput { $0.array }
    }

    private func send(_ request: Request, on peer: RawPeer) { peer.send(frames(request)) }

    /// Has copies of a request arrive in one read, however long that is.
    private func send(_ request: Request, count: Int, on peer: RawPeer) {
        frames(request, count: count).withView(peer.link.receive)
        peer.stepped.settle()
    }

    /// A QUERY of some 200,000 bytes, half of which can be compressed to next to nothing.
    private func longRequest(codec: Codec = .none) -> [UInt8] {
        var generator = SplitMix64(seed: 1)
        let noise = (0..<100_000).map { _ in UInt8.random(in: 65...122, using: &generator) }
        let text = String(decoding: noise, as: UTF8.self) + String(repeating: "x", count: 100_000)
        var encoder = FrameEncoder(version: .v4)
        encoder.negotiate(version: .v4, codec: codec)
        encoder.add(Request.query(text, QueryParameters()), stream: 0)
        return encoder.withOutput { $0.array }
    }

    /// Leaves more unread than a client may.
    private func stopReading(_ peer: RawPeer) {
        peer.link.highWatermark = 0
        peer.allow(0)
        send(.options, on: peer)
    }

    @Test("A client that does not log in in time is cut off", arguments: [false, true])
    func loginTimeout(logsIn: Bool) throws {
        try withCore(of: ToyHandler(), { $0.authenticator = OpenDoor() }) { core in
            try connect(to: core) { peer, clients in
                if logsIn { send(.authResponse([]), on: peer) }
                peer.stepped.advance(seconds: 31)
                #expect(clients.facts.connections.count == (logsIn ? 1 : 0))
            }
        }
    }

    @Test("No request is taken while too many answers are unread, and each is when they aren't any more")
    func backPressure() throws {
        try withClient { peer, clients in
            stopReading(peer)
            for _ in 0..<3 { send(.query("x", QueryParameters()), on: peer) }
            #expect(clients.facts.requestCount == 0)
            peer.allow(.max)
            #expect(clients.facts.requestCount == 3)
        }
    }

    /// Each connection may have 64 MiB of requests in work, and there may be thousands.
    @Test("While requests have all the memory that they may, each client has one in work, and more in turns")
    func requestSpace() throws {
        let handler = ToyHandler()
        let said = Collected<[String]>([])
        let limits = { (settings: inout CQLServerSettings) in
            // The third one takes the last of it.
            settings.requestSpaceMax = 3000
            settings.notice = { sentence in said.change { $0.append(sentence) } }
        }
        try withCore(of: handler, limits) { core in
            try connect(to: core) { first, clients in
                try connect(to: core) { second, _ in
                    send(.query("hold", QueryParameters()), count: 4, on: first)
                    send(.query("hold", QueryParameters()), count: 3, on: second)
                    var takenCounts = [clients.facts.connections.map(\.requestCount)]
                    for _ in 0..<4 {
                        handler.release(1)
                        first.stepped.settle()
                        takenCounts.append(clients.facts.connections.map(\.requestCount))
                    }
                    #expect(takenCounts == [[3, 1], [3, 1], [4, 1], [4, 2], [4, 3]])
                    handler.release()
                    #expect(!clients.requestSpace.isFull)
                }
            }
        }
        #expect(said.value.map { $0.contains("native_transport_max_request_data_in_flight") } == [true])
    }

    /// Long requests of slow clients may have all the memory for minutes.
    @Test("Who has sent many short requests has one in work, too, while those of others have all the memory")
    func requestSpaceOfMany() throws {
        let handler = ToyHandler()
        try withCore(of: handler, { $0.requestSpaceMax = 1 }) { core in
            try connect(to: core) { first, clients in
                try connect(to: core) { second, _ in
                    send(.query("hold", QueryParameters()), on: first)
                    send(.query("x", QueryParameters()), count: 10_000, on: second)
                    #expect(clients.facts.requestCount == 10_001)
                    handler.release()
                }
            }
        }
    }

    @Test("Who goes while it waits for room leaves nothing behind")
    func endInLine() throws {
        let request = longRequest()
        let handler = ToyHandler()
        try withCore(of: handler, { $0.requestSpaceMax = 1 }) { core in
            try connect(to: core) { first, clients in
                send(.query("hold", QueryParameters()), on: first)
                weak var waiting: CQLConnectionHandler?
                try connect(to: core) { second, _ in
                    second.send(request[..<1000])
                    waiting = clients.handlers.max { $0.connection.id < $1.connection.id }
                    let isThere = waiting != nil
                    #expect(isThere)
                }
                let isKept = waiting != nil
                #expect(!isKept)
                handler.release()
            }
        }
    }

    /// There may be thousands who send 16 MiB each.
    @Test("Long requests wait for room before they are read to their end, though not for those who stop to send")
    func arrivingRequests() throws {
        let request = longRequest()
        try withCore(of: ToyHandler(), { $0.requestSpaceMax = 1 }) { core in
            try connect(to: core) { first, clients in
                try connect(to: core) { second, _ in
                    let startupSize = first.linkSocket.receivedCount
                    func readCounts() -> [Int] { [first, second].map { $0.linkSocket.receivedCount - startupSize } }
                    for peer in [first, second] {
                        for part in [request[..<1000], request[1000..<2000]] { peer.send(part) }
                    }
                    #expect(readCounts() == [2000, 1000])
                    first.send(request[2000...])
                    #expect(clients.facts.requestCount == 1)
                    #expect(readCounts() == [request.count, 2000])
                    #expect(clients.requestSpace.isFull)
                    second.stepped.advance(seconds: 61)
                    #expect(clients.facts.connections.count == 1)
                    #expect(!clients.requestSpace.isFull)
                }
            }
        }
    }

    @Test("A long request that is refused when all of it has come leaves its room, and its client stays")
    func refusedArrival() throws {
        let request = longRequest(codec: .lz4)
        let limits = { (settings: inout CQLServerSettings) in
            settings.requestSpaceMax = 1
            // Only decompressed it has more.
            settings.frameLimit = 150_000
        }
        try withCore(of: ToyHandler(), limits) { core in
            try connect(to: core, options: ["COMPRESSION": "lz4"]) { peer, clients in
                peer.send(request[..<1000])
                #expect(clients.requestSpace.isFull)
                peer.send(request[1000...])
                #expect(!clients.requestSpace.isFull)
                peer.stepped.advance(seconds: 61)
                #expect(clients.facts.connections.count == 1)
            }
        }
    }

    @Test("A long request that got room is taken, also if there is none by then and its client doesn't want to wait")
    func arrivalDespiteOverload() throws {
        let request = longRequest()
        let handler = ToyHandler()
        // That of three short ones.
        try withCore(of: handler, { $0.requestSpaceMax = 3000 }) { core in
            try connect(to: core, options: ["THROW_ON_OVERLOAD": "1"]) { first, clients in
                for _ in 0..<2 { send(.query("hold", QueryParameters()), on: first) }
                first.send(request[..<1000])
                try connect(to: core) { second, _ in
                    send(.query("hold", QueryParameters()), on: second)
                    first.send(request[1000...])
                    #expect(clients.facts.requestCount == 4)
                    handler.release()
                }
            }
        }
    }

    @Test("Who doesn't want to wait for the requests of others has one in work, too, and is told of the overload")
    func requestSpaceRefusal() throws {
        let handler = ToyHandler()
        try withCore(of: handler, { $0.requestSpaceMax = 1 }) { core in
            try connect(to: core) { first, clients in
                try connect(to: core, options: ["THROW_ON_OVERLOAD": "1"]) { second, _ in
                    for peer in [first, second] { send(.query("hold", QueryParameters()), on: peer) }
                    second.received = []
                    send(.query("x", QueryParameters()), on: second)
                    #expect(clients.facts.requestCount == 2)
                    // The error's code stands behind the header.
                    #expect(second.received.dropFirst(9).starts(with: [0, 0, 0x10, 0x01]))
                    handler.release()
                }
            }
        }
    }

    /// Such a request has nine bytes, and compressed next to none; its answer has hundreds.
    @Test("What the connection answers by itself waits for the client, too")
    func backPressureOfOptions() throws {
        try withClient { peer, _ in
            peer.link.highWatermark = 0
            peer.allow(0)
            send(.options, count: 10_000, on: peer)
            let unsent = peer.link.unsentByteCount
            #expect((1..<1 << 20).contains(unsent))
            peer.received = []
            peer.allow(unsent)
            #expect(peer.received.count == unsent)
            #expect((1..<1 << 20).contains(peer.link.unsentByteCount))
        }
    }

    @Test("Long answers count as the node's until the client has taken them, or is gone", arguments: [false, true])
    func answerSpace(isGone: Bool) throws {
        let space = AnswerSpace(sizeMax: 100_000)
        try withClient(space: space) { peer, clients in
            peer.allow(0)
            // Two answers leave in one write.
            let text = String(repeating: "x", count: 60_000)
            send(.query(text, QueryParameters()), count: 2, on: peer)
            #expect(space.isFull())
            if isGone {
                for client in clients.handlers { client.close() }
            } else {
                peer.allow(.max)
            }
            peer.stepped.settle()
            #expect(!space.isFull())
        }
    }

    @Test("Short answers count, too, when their client doesn't read")
    func shortAnswers() throws {
        let space = AnswerSpace(sizeMax: 1)
        let handler = ToyHandler()
        try withClient(of: handler, space: space) { peer, _ in
            peer.allow(0)
            for isWritable in [true, false] {
                send(.query("hold", QueryParameters()), on: peer)
                if !isWritable { peer.link.highWatermark = 0 }
                handler.release()
                peer.stepped.settle()
                #expect(space.isFull() == !isWritable)
            }
            peer.allow(.max)
            #expect(!space.isFull())
        }
    }

    @Test("Who has read what was too much isn't cut off later; who doesn't read is")
    func stalling() throws {
        try withClient { peer, clients in
            stopReading(peer)
            peer.allow(.max)
            peer.stepped.advance(seconds: 3600)
            #expect(clients.facts.connections.count == 1)
            stopReading(peer)
            peer.stepped.advance(seconds: 3600)
            #expect(clients.facts.connections.isEmpty)
        }
    }

    @Test("A client that reads slowly stays, whatever is sent meanwhile, until it stops reading")
    func slowReader() throws {
        let handler = ToyHandler()
        try withClient(of: handler) { peer, clients in
            send(.query("hold", QueryParameters()), count: 3, on: peer)
            stopReading(peer)
            // Each time more waits than before.
            for readCount in [1, 1, 0] {
                handler.release(1)
                peer.allow(readCount)
                peer.stepped.advance(seconds: 60)
                #expect(clients.facts.connections.isEmpty == (readCount == 0))
            }
        }
    }

    @Test("The memory of unread answers is returned exactly once", arguments: ConnectionEnd.allCases)
    func answerSpaceAtTheEnd(end: ConnectionEnd) throws {
        let budget = MemoryBudget(size: .max)
        try withClient(space: AnswerSpace(sizeMax: .max, budget: budget)) { peer, clients in
            peer.allow(0)
            for _ in 0..<3 { send(.query(String(repeating: "x", count: 50_000), QueryParameters()), count: 2, on: peer) }
            peer.allow(150_000)
            #expect((200_000..<201_000).contains(budget.used(by: .responses)))
            try end.happen(to: peer)
            #expect(budget.used(by: .responses) == 0)
            #expect(clients.handlers.isEmpty)
        }
    }

    /// Few answers are enough, which nobody waits for else.
    @Test("Who doesn't read the last answers is cut off, be it done with asking or mistaken", arguments: [false, true], [false, true])
    func unreadEnd(isMistaken: Bool, wasOverLimit: Bool) throws {
        try withClient { peer, clients in
            peer.allow(0)
            if wasOverLimit { peer.link.highWatermark = 900 }
            let request = frames(.query(String(repeating: "x", count: 1000), QueryParameters()))
            if isMistaken {
                // There is no such opcode.
                peer.send(request + [4, 0, 0, 7, 0x33, 0, 0, 0, 0])
            } else {
                peer.send(request)
                peer.closeOutput()
            }
            if wasOverLimit {
                // What is under the limit again is still unread.
                peer.allow(1000)
            }
            peer.stepped.advance(seconds: 59)
            #expect(clients.facts.connections.count == 1)
            peer.stepped.advance(seconds: 2)
            #expect(clients.facts.connections.isEmpty)
        }
    }

    @Test("Who closes its side while the last answers are on their way gets them all the same")
    func closedBeforeEnd() throws {
        try withClient { peer, clients in
            peer.allow(0)
            // There is no such opcode.
            peer.send([4, 0, 0, 7, 0x33, 0, 0, 0, 0])
            peer.closeOutput()
            #expect(clients.facts.connections.count == 1)
            peer.allow(.max)
            #expect(clients.facts.connections.isEmpty)
        }
    }

    @Test("Who is to be sent away has no more requests taken, and goes when the others are answered")
    func draining() throws {
        let handler = ToyHandler()
        try withClient(of: handler) { peer, clients in
            send(.query("hold", QueryParameters()), on: peer)
            for client in clients.handlers { client.drain() }
            send(.query("x", QueryParameters()), on: peer)
            #expect(clients.facts.requestCount == 1)
            #expect(clients.facts.connections.count == 1)
            handler.release()
            peer.stepped.settle()
            #expect(peer.ending == .orderly)
            peer.stepped.advance(nanoseconds: Connection.defaultLinger)
            #expect(clients.facts.connections.isEmpty)
        }
    }

    /// Thousands of clients that have read one long page each would else have gigabytes.
    @Test("The memory of long requests and answers is kept for a while, and not for ever", arguments: [false, true])
    func memoryOfLongMessages(isOver: Bool) async throws {
        let time: UInt64 = isOver ? 1_000_000 : 3_600_000_000_000
        try await withServer(shards: 1, { $0.longMessageMemoryTime = time }) { server, _ in
            func isKept() async throws -> Bool {
                let loop = server.core.loops.executors[0]
                let isKept = await loop.run { server.core.registry(0).handlers.contains { $0.keepsLongMessages } }
                return try #require(isKept as Bool?)
            }
            let client = try RawClient(port: server.port)
            try client.start(.v5)
            #expect(try await !isKept())
            let long = String(repeating: "x", count: 60_000)
            // The answer is short at first; then it comes from the thread of the connection, and from another.
            let requests: [Request] = [
                .prepare(long, keyspace: nil), .query(long, QueryParameters()), .query("a row of 300000", QueryParameters()),
            ]
            for request in requests {
                _ = try client.ask(request)
                if isOver {
                    while try await isKept() {}
                } else {
                    #expect(try await isKept())
                }
            }
        }
    }

    /// A thousand clients that read a page of half a megabyte each ten seconds would else keep gigabytes.
    @Test("The memory of long requests and answers is kept for a second")
    func memoryAfterASecond() throws {
        try withClient { peer, clients in
            send(.query(String(repeating: "x", count: 60_000), QueryParameters()), on: peer)
            #expect(clients.handlers.map(\.keepsLongMessages) == [true])
            peer.stepped.advance(seconds: 1)
            #expect(clients.handlers.map(\.keepsLongMessages) == [false])
        }
    }

    /// From the shard-aware port a client goes to the loop of its shard first.
    @Test("Who was on the way when the ports were closed isn't served")
    func lateClient() async throws {
        let loops = try LoopGroup(shards: 1)
        var settings = CQLServerSettings(shards: ShardMap(count: 1))
        settings.port = 0
        let server = try await CQLServer.start(settings, on: loops, handler: ToyHandler())
        await server.shutdown()
        try SteppedLoop.run { stepped in
            try connect(to: (server.core, stepped)) { peer, clients in
                #expect(!peer.link.isOpen && peer.received.isEmpty)
                #expect(clients.handlers.isEmpty)
            }
        }
        await loops.shutdown()
    }
}
