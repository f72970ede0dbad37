// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
internal import Client
import Foundation
import NIOCore
import NIOHTTP1
import NIOPosix

/// What is asked of a node.
struct AdminRequest: Sendable, Equatable {
    enum Value: Encodable, Sendable, Equatable {
        case text(String)
        case texts([String])
        case flag(Bool)

        func encode(to encoder: any Encoder) throws {
            var container = encoder.singleValueContainer()
            switch self {
            case .text(let text): try container.encode(text)
            case .texts(let texts): try container.encode(texts)
            case .flag(let flag): try container.encode(flag)
            }
        }
    }

    var command: String
    var arguments: [String: Value] = [:]
}

/// Asks a node's admin port: a connection for each request.
struct AdminClient: Sendable {
    let host: String
    let port: Int
    var security = ConnectionSecurity()

    /// A node that confirms nothing for 30 seconds is taken as lost, in milliseconds: there are commands that take hours, and who
    /// loses power can't say that it goes.
    private static let silenceMax: ChannelOptions.Types.SocketOption.Value = 30_000
    /// After how many seconds of waiting it is asked whether it is there, and how often then.
    private static let probeInterval: ChannelOptions.Types.SocketOption.Value = 10
    /// TCP_KEEPIDLE, TCP_KEEPINTVL and TCP_USER_TIMEOUT of tcp(7).
    private static let idle = ChannelOptions.Types.SocketOption(level: .tcp, name: .init(rawValue: 4))
    private static let interval = ChannelOptions.Types.SocketOption(level: .tcp, name: .init(rawValue: 5))
    private static let silence = ChannelOptions.Types.SocketOption(level: .tcp, name: .init(rawValue: 18))

    /// More than any answer has: that of a backup may hold a row of 1 GiB, in base64.
    private static let answerLimit = 3 << 29

    /// The JSON that a command is answered with. Waits as long as the command takes, and the node is there.
    func call(_ request: AdminRequest) async throws(AdminError) -> [UInt8] {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        let body = (try? encoder.encode(request.arguments)).map { Array($0) } ?? []
        let (status, answer) = try await send("/v1/\(request.command)", body)
        if status == 200 { return answer }
        let failure = try? AdminClient.decoder.decode(AdminFailure.self, from: Data(answer))
        if status == 401 {
            let needed = security.loginNeeded(at: place).message + ", and --password-file or THOLOS_PASSWORD"
            let refused = security.credentials.map { "cannot log in to \(place) as \($0.user): \(failure?.error ?? "HTTP status 401")" }
            throw .refused(AdminFailure(.failed, refused ?? needed))
        }
        if status == 403, let failure { throw .refused(AdminFailure(.failed, failure.error)) }
        if let failure { throw security.tlsNeeded(at: place, by: failure.error).map { .tls($0.message) } ?? .refused(failure) }
        throw .notANode(host: host, port: port, found: "HTTP status \(status)")
    }

    /// The decoded answer to a command.
    func call<Answer: Decodable>(_ command: String, _ arguments: [String: AdminRequest.Value]) async throws(AdminError) -> Answer {
        try AdminClient.decode(Answer.self, await call(AdminRequest(command: command, arguments: arguments)))
    }

    private var place: String { ConnectionSecurity.place(host, port) }

    private static var decoder: JSONDecoder {
        let decoder = JSONDecoder()
        decoder.keyDecodingStrategy = .convertFromSnakeCase
        return decoder
    }

    /// What an answer's JSON says.
    static func decode<Answer: Decodable>(
        _ type: Answer.Type,
        _ body: [UInt8]
    ) throws(AdminError) -> Answer {
        do {
            return try decoder.decode(type, from: Data(body))
        } catch {
            throw .refused(
                AdminFailure(.failed, "cannot decode the response; the node may have another version: \(error)")
            )
        }
    }

    /// NIO's shared group has a thread and three descriptors for each core, which may exceed `ulimit -n`.
    static let group: MultiThreadedEventLoopGroup = .init(numberOfThreads: 1)

    private func send(
        _ path: String,
        _ body: [UInt8]
    ) async throws(AdminError) -> (Int, [UInt8]) {
        let group = AdminClient.group
        let head = try head(path, body.count)
        let bootstrap = ClientBootstrap(group: group)
            .connectTimeout(.seconds(5))
            .channelOption(.socketOption(.so_keepalive), value: 1)
            .channelOption(AdminClient.idle, value: AdminClient.probeInterval)
            .channelOption(AdminClient.interval, value: AdminClient.probeInterval)
            .channelOption(AdminClient.silence, value: AdminClient.silenceMax)
        let channel: any Channel
        do {
            channel = try await bootstrap.connect(host: host, port: port).get()
        } catch {
            throw .noAnswer(host: host, port: port, reason: AdminClient.reason(error))
        }
        defer { channel.close(promise: nil) }
        let tls: TLSSession
        do {
            tls = try await security.startTLS(on: channel, host: host, port: port, timeout: .seconds(10))
        } catch {
            throw .tls(error.message)
        }
        let promise = channel.eventLoop.makePromise(of: (Int, [UInt8]).self)
        channel.eventLoop.submit {
            guard channel.isActive else { throw ConnectionLost() }
            let pipeline = channel.pipeline.syncOperations
            try pipeline.addHTTPClientHandlers()
            try pipeline.addHandler(AnswerHandler(head, body, promise, limit: AdminClient.answerLimit))
        }.cascadeFailure(to: promise)
        do {
            return try await promise.futureResult.get()
        } catch is HTTPParserError {
            throw .notANode(host: host, port: port, found: "it doesn't speak HTTP")
        } catch {
            if let failure = tls.failure { throw .tls(failure.message) }
            throw .noAnswer(host: host, port: port, reason: AdminClient.reason(error))
        }
    }

    private func head(_ path: String, _ count: Int) throws(AdminError) -> HTTPRequestHead {
        var headers = HTTPHeaders()
        headers.add(name: "host", value: place)
        // Proves that no web page sends this, so the node accepts any of its DNS names.
        headers.add(name: "sec-tholos-client", value: "admin")
        if let login = security.credentials {
            guard !login.user.contains(":") else {
                throw .refused(AdminFailure(.badRequest, "a user name with ':' cannot log in to the admin port"))
            }
            headers.add(name: "authorization", value: "Basic " + Data("\(login.user):\(login.password)".utf8).base64EncodedString())
        }
        headers.add(name: "content-type", value: "application/json")
        headers.add(name: "content-length", value: String(count))
        headers.add(name: "connection", value: "close")
        return HTTPRequestHead(version: .http1_1, method: .POST, uri: path, headers: headers)
    }

    /// Why nobody answers, in a few words.
    private static func reason(_ error: any Error) -> String {
        if let failure = error as? NIOConnectionError {
            if failure.dnsAError != nil || failure.dnsAAAAError != nil, failure.connectionErrors.isEmpty {
                return "no such host"
            }
            return failure.connectionErrors.first.map { reason($0.error) } ?? "not reached"
        }
        if let failure = error as? IOError {
            return String(cString: strerror(failure.errnoCode)).lowercased()
        }
        if case ChannelError.connectTimeout = error { return "no answer within 5 s" }
        return "\(error)"
    }
}

/// The answer ended too early.
private struct ConnectionLost: Error, CustomStringConvertible {
    let description = "the connection closed before the response; the node may have stopped"
}

/// Sends one request and gathers its answer.
private final class AnswerHandler: ChannelInboundHandler {
    typealias InboundIn = HTTPClientResponsePart
    typealias OutboundOut = HTTPClientRequestPart

    private let request: HTTPRequestHead
    private let requestBody: [UInt8]
    private let limit: Int
    private var promise: EventLoopPromise<(Int, [UInt8])>?
    private var status = 0
    private var body: [UInt8] = []

    init(
        _ request: HTTPRequestHead,
        _ requestBody: [UInt8],
        _ promise: EventLoopPromise<(Int, [UInt8])>,
        limit: Int
    ) {
        self.request = request
        self.requestBody = requestBody
        self.promise = promise
        self.limit = limit
    }

    func handlerAdded(context: ChannelHandlerContext) {
        context.write(wrapOutboundOut(.head(request)), promise: nil)
        let buffer = context.channel.allocator.buffer(bytes: requestBody)
        context.write(wrapOutboundOut(.body(.byteBuffer(buffer))), promise: nil)
        context.writeAndFlush(wrapOutboundOut(.end(nil)), promise: nil)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch unwrapInboundIn(data) {
        case .head(let head): status = Int(head.status.code)
        case .body(let part):
            guard body.count + part.readableBytes <= limit else { return finish(.failure(ConnectionLost())) }
            body.append(contentsOf: part.readableBytesView)
        case .end: finish(.success((status, body)))
        }
    }

    func channelInactive(context: ChannelHandlerContext) { finish(.failure(ConnectionLost())) }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        finish(.failure(error))
        context.close(promise: nil)
    }

    private func finish(_ result: Result<(Int, [UInt8]), any Error>) {
        promise?.completeWith(result)
        promise = nil
    }
}
