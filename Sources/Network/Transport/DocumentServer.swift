// SPDX-License-Identifier: Apache-2.0

package import BSON
package import Environment
package import Reactor

/// Answers the commands of one connection.
package protocol DocumentRequestHandler: AnyObject, Sendable {
    /// Runs a command and returns its reply. An empty one closes the connection instead.
    ///
    /// Called for one command at a time, in a task that begins on the connection's shard and may leave it. The task is cancelled
    /// when the client closes the connection instead of waiting for the reply.
    func run(_ request: CommandRequest) async -> Document

    /// Whether the client must log in and has not done so. It may then send only small messages.
    var isAnonymous: Bool { get }

    /// How many nanoseconds a command waits before it runs, unless `DocumentServer.wake` is called or the connection ends.
    func delay(of request: CommandRequest) -> UInt64

    /// The command that runs next without a request, if the client accepts several replies; nil if this reply is the last.
    func successor(of request: CommandRequest, reply: Document) -> CommandRequest?

    /// The `Envelope.clusterTime` of the reply that `run` has just returned.
    func takeReplyTime() -> UInt64?

    /// The reply to a message whose content could not be decoded.
    func reply(to error: DocumentError) -> Document

    /// The connection is closed. Called once, on its shard.
    func close()
}

extension DocumentRequestHandler {
    package var isAnonymous: Bool { false }
    package func takeReplyTime() -> UInt64? { nil }
    package func delay(of request: CommandRequest) -> UInt64 { 0 }
    package func successor(of request: CommandRequest, reply: Document) -> CommandRequest? { nil }
}

/// Where a `DocumentServer` listens, and its limits.
///
/// `CQLServerSettings` explains those of the same names.
package struct DocumentServerSettings: ListenerLimits, Sendable {
    package var host = "127.0.0.1"
    /// 0 lets the system choose.
    package var port = 27017
    package var connectionLimit = 10_000
    package var sharedQuota: ConnectionQuota?
    package var tls: ServerTLS?
    package var requestSpaceMax = Int.max
    package var responseByteLimit = 1 << 20
    package var answerSpace = AnswerSpace(sizeMax: .max)
    /// Decodes and encodes large messages; nil leaves that to their shards.
    package var coding: (any Executor)?
    /// A thread of low priority for each shard, or none if long commands are to stay on their shards.
    package var longCommands: [any Executor] = []
    package var stallTimeout: UInt64 = 60_000_000_000
    package var notice: @Sendable (String) -> Void = { _ in }

    package init() {}
}

/// Listens for clients of MongoDB's wire protocol and puts each connection on a shard's event loop.
package final class DocumentServer: Sendable {
    private let listener: ClientListener<DocumentConnectionHandler>
    private let portListener: PortListener
    package let port: Int

    /// Starts to listen.
    ///
    /// - Parameter handler: makes the handler of a new connection, on that connection's shard.
    /// - Throws: `TransportError` when the port can't be bound.
    package init(
        _ settings: DocumentServerSettings,
        on loops: LoopGroup,
        handler: @escaping @Sendable (AcceptedClient) -> any DocumentRequestHandler
    ) async throws {
        let listener = ClientListener<DocumentConnectionHandler>(settings, loops: loops)
        self.listener = listener
        let largeMessages: LargeMessageSpace = LargeMessageSpace(sizeMax: settings.requestSpaceMax)
        let pools = loops.executors.enumerated().map { CommandPool($1, longCommands: settings.longCommands.dropFirst($0).first) }
        portListener = try listener.bind(host: settings.host, port: settings.port, for: "documents", speaking: .documents) {
            DocumentConnectionHandler($0, $1, handler: handler($1), listener, settings, pools[$1.shard], largeMessages)
        }
        port = portListener.port
    }

    package var connectionCount: Int { listener.connectionCount }

    /// The bytes of the requests in flight, and their limit.
    package func requestMemory() async -> (used: Int, limit: Int) { await listener.requestMemory() }

    /// Runs all delayed commands now.
    package func wake() {
        listener.forEachShard { registry in
            for connection in registry.handlers { connection.endDelay() }
        }
    }

    /// Stops listening, lets running commands finish, and closes all connections: after `gracePeriod` nanoseconds at the latest.
    package func shutdown(gracePeriod: UInt64) async {
        await listener.shutdown(ports: [portListener], gracePeriod: gracePeriod)
    }
}
