// SPDX-License-Identifier: Apache-2.0

import Environment
import Synchronization
import Testing
import Transport

/// What the commands of the admin port hear of requests, and what they are spared.
@Suite(.timeLimit(.minutes(10))) struct HTTPServerTests {
    private var settings: HTTPServerSettings {
        var settings = HTTPServerSettings()
        settings.port = 0
        settings.bodyLimit = { _ in 10 }
        return settings
    }

    /// Sends a request and reads until the server closes. That blocks a thread of its own, since the server's tasks need the pool.
    private func ask(_ server: HTTPServer, _ request: String, halfCloses: Bool = false) async throws -> String {
        let thread = ThreadExecutor(name: "http-client")
        defer { thread.stop() }
        return try await withCheckedThrowingContinuation { continuation in
            thread.execute {
                let result = Result<String, any Error> {
                    let client = try RawClient(port: server.port)
                    client.send(Array(request.utf8))
                    if halfCloses { client.closeOutput() }
                    return try client.textUntilClose()
                }
                continuation.resume(with: result)
            }
        }
    }

    private static func echo(_ request: HTTPRequest) -> HTTPResponse {
        let parts = [request.method, request.path, request.contentType ?? "-", request.origin ?? "-"]
        var response = HTTPResponse(status: 200, body: Array(parts.joined(separator: " ").utf8) + [32] + request.body)
        if request.path == "/redirect" { response.headers["location"] = String(decoding: request.body, as: UTF8.self) }
        return response
    }

    /// What a server answers that repeats what it hears, and takes bodies of ten bytes.
    private func answer(to request: String, halfCloses: Bool = false) async throws -> String {
        let gate: HTTPServer.Gate = { head in
            if head.path == "/refused" { return .refuse(HTTPResponse(status: 403, body: Array("refused".utf8))) }
            return .accept { Self.echo($0) }
        }
        let server = try await HTTPServer.start(settings, name: "a test", gate: gate)
        let answer = try await ask(server, request, halfCloses: halfCloses)
        await server.shutdown()
        return answer
    }

    private func bodies(of answers: String) -> [String] {
        answers.split(separator: "HTTP/1.1 ").map { $0.split(separator: "\r\n\r\n").dropFirst().joined() }
    }

    /// By these a command knows the requests of web pages, which it refuses.
    @Test func aRequestComesWithItsTypeAndThePageThatSendsIt() async throws {
        let request = "POST /v1/x HTTP/1.1\r\nHost: a\r\nOrigin: http://b\r\nContent-Type: text/plain\r\n"
            + "Content-Length: 2\r\nConnection: close\r\n\r\nok"
        let answer = try await answer(to: request)
        #expect(answer.hasSuffix("\r\n\r\nPOST /v1/x text/plain http://b ok"))
    }

    @Test(arguments: ["Content-Length: 11\r\n\r\n", "Transfer-Encoding: chunked\r\n\r\nb\r\nhello world\r\n0\r\n\r\n"])
    func aBodyAboveTheLimitIsRefused(rest: String) async throws {
        let answer = try await answer(to: "POST /v1/x HTTP/1.1\r\nHost: a\r\n" + rest)
        #expect(answer.hasPrefix("HTTP/1.1 413 "))
        #expect(answer.contains("above the limit of 10 bytes"))
    }

    @Test func pipelinedRequestsAreAnsweredInOrderAfterAHalfClose() async throws {
        let requests = [
            "POST /refused HTTP/1.1\r\nContent-Length: 4\r\n\r\nGET ",
            "HEAD /a HTTP/1.1\r\n\r\n",
            "POST /b?c HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n1\r\no\r\n1\r\nk\r\n0\r\n\r\n",
            "POST /incomplete HTTP/1.1\r\nContent-Length: 2\r\n\r\no",
        ]
        let answer = try await answer(to: requests.joined(), halfCloses: true)
        #expect(bodies(of: answer) == ["refused", "", "POST /b - - ok"])
        #expect(answer.contains("content-length: \("HEAD /a - - ".count)\r\n"))
    }

    @Test func http10ClosesAfterOneResponse() async throws {
        let answer = try await answer(to: "GET /a HTTP/1.0\r\n\r\nGET /b HTTP/1.0\r\n\r\n")
        #expect(bodies(of: answer) == ["GET /a - - "])
    }

    @Test func http10IsToldOfAKeepAlive() async throws {
        let answer = try await answer(to: "GET /a HTTP/1.0\r\nConnection: Keep-Alive\r\n\r\nGET /b HTTP/1.0\r\n\r\n")
        #expect(bodies(of: answer) == ["GET /a - - ", "GET /b - - "])
        #expect(answer.contains("connection: keep-alive\r\n\r\nGET /a"))
    }

    @Test func unreadInputDoesNotDestroyTheLastError() async throws {
        let requests = "GET /a HTTP/1.1\r\n\r\nGET /b HTTP/1.1\r\nContent-Length: x\r\n\r\n"
        let answer = try await answer(to: requests + String(repeating: "x", count: 1 << 20))
        #expect(bodies(of: answer) == ["GET /a - - ", #"{"error":"malformed HTTP: bad Content-Length","kind":"bad_request"}"#])
    }

    @Test func aLineBreakInAResponseHeaderIsNotSent() async throws {
        let answer = try await answer(to: "POST /redirect HTTP/1.1\r\nContent-Length: 7\r\n\r\n/\r\nx: y")
        #expect(answer.hasPrefix("HTTP/1.1 500 "))
        #expect(!answer.contains("x: y"))
    }

    @Test func pipelinedRequestsWaitWhileTheirClientDoesNotRead() async throws {
        let largeCount = Atomic(0)
        let large = [UInt8](repeating: 0, count: 32 << 20)
        let server = try await HTTPServer.start(settings, name: "a test") { request in
            if request.path == "/large" { largeCount.add(1, ordering: .relaxed) }
            return HTTPResponse(status: 200, body: request.path == "/large" ? large : [])
        }
        let stalled = try RawClient(port: server.port)
        stalled.send(Array(String(repeating: "GET /large HTTP/1.1\r\n\r\n", count: 50).utf8))
        // Without back pressure, the stalled client's requests would keep pace with these.
        let others = try await ask(server, String(repeating: "GET / HTTP/1.1\r\n\r\n", count: 50), halfCloses: true)
        await server.shutdown()
        withExtendedLifetime(stalled) {}
        let answered = largeCount.load(ordering: .relaxed)
        #expect(bodies(of: others).count == 50)
        #expect(answered <= 1)
    }

    @Test func anUnfinishedRequestTimesOut() async throws {
        var settings = self.settings
        settings.idleSeconds = 1
        let server = try await HTTPServer.start(settings, name: "a test", handler: { Self.echo($0) })
        #expect(try await ask(server, "GET / HT") == "")
        await server.shutdown()
    }
}
