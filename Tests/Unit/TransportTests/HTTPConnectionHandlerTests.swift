// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import Reactor
@testable import SteppedNetwork
@testable import Transport

/// Connections of the admin port, step by step.
@Suite struct HTTPConnectionHandlerTests {
    /// Gives `body` a way to connect and send. The server takes two connections, and answers with the host, the path and the body.
    private func withServer(_ body: ((String) throws -> RawPeer) throws -> Void) throws {
        try SteppedLoop.run { stepped in
            var settings = HTTPServerSettings()
            settings.connectionLimit = 2
            let gate: HTTPServer.Gate = { request in
                guard request.path != "/refused" else { return .refuse(HTTPResponse(status: 403, body: [])) }
                return .accept { HTTPResponse(status: 200, body: Array("\($0.host ?? "-") \($0.path) ".utf8) + $0.body) }
            }
            let server = HTTPServerState(settings, name: "a test", gate: gate, loop: stepped.loop)
            try body { request in
                let peer = try stepped.connect()
                server.admit(peer.link)
                peer.send(request.utf8)
                return peer
            }
        }
    }

    /// What the client receives next.
    private func response(to peer: RawPeer) throws -> String {
        try peer.stepped.settle { !peer.received.isEmpty }
        return String(decoding: exchange(&peer.received, with: []), as: UTF8.self)
    }

    /// Makes a client ask for a response, none of which leaves.
    private func blockResponse(to peer: RawPeer) throws {
        peer.allow(0)
        peer.send("GET / HTTP/1.1\r\n\r\n".utf8)
        try peer.stepped.settle { peer.link.unsentByteCount > 0 }
    }

    @Test func aClientThatExpectsAGoAheadGetsItOrARefusal() throws {
        try withServer { connect in
            let rest = "Expect: 100-Continue\r\nContent-Length: 2\r\n\r\n"
            let accepted = try connect("POST /a HTTP/1.1\r\n" + rest)
            #expect(try response(to: accepted) == "HTTP/1.1 100 Continue\r\n\r\n")
            accepted.send("ok".utf8)
            #expect(try response(to: accepted).hasSuffix("/a ok"))
            let refused = try connect("POST /refused HTTP/1.1\r\n" + rest)
            #expect(try response(to: refused).hasPrefix("HTTP/1.1 403 ") && refused.ending == .orderly)
            let old = try connect("POST /a HTTP/1.0\r\n" + rest + "ok")
            #expect(try response(to: old).hasPrefix("HTTP/1.1 200 "))
        }
    }

    @Test(arguments: [
        ("http://db1:7780/a?b=/c", "db1:7780 /a "), ("HTTPS://ada:secret@db1?a", "db1 / "),
        ("/http://db1/a", "other /http://db1/a "),
    ])
    func aWholeURLNamesTheHost(target: String, seen: String) throws {
        try withServer { connect in
            let answer = try response(to: connect("GET \(target) HTTP/1.1\r\nHost: other\r\n\r\n"))
            #expect(answer.hasSuffix("\r\n\r\n" + seen))
        }
    }

    @Test func aFullPortClosesIdleConnectionsBeforeAResponseThatIsLeaving() throws {
        try withServer { connect in
            let reader = try connect("")
            try blockResponse(to: reader)
            reader.stepped.advance(seconds: 30)
            let idle = try (0..<3).map { _ in try connect("") }
            #expect(idle.map(\.link.isOpen) == [false, false, true])
            reader.allow(.max)
            #expect(try response(to: reader).hasSuffix("- / "))
        }
    }

    @Test func aFullPortClosesIdleConnectionsBeforeAnUpload() throws {
        try withServer { connect in
            let writer = try connect("POST /a HTTP/1.1\r\nExpect: 100-continue\r\nContent-Length: 2\r\n\r\n")
            _ = try response(to: writer)
            let idle = try (0..<2).map { _ in try connect("") }
            #expect(writer.link.isOpen && !idle[0].link.isOpen)
        }
    }

    @Test func responsesFillThePortOnlyWhileTheyMove() throws {
        try withServer { connect in
            let readers = try [connect(""), connect("")]
            for reader in readers { try blockResponse(to: reader) }
            let refused = try connect("")
            for _ in 0..<5 {
                readers[0].allow(1)
                readers[0].stepped.advance(seconds: 1)
            }
            let admitted = try connect("")
            #expect((readers + [refused, admitted]).map(\.link.isOpen) == [true, false, false, true])
        }
    }
}
