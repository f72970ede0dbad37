// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Reactor

/// The `CommandRunner`s of a shard.
final class CommandPool: @unchecked Sendable {  // Owner: the event loop.
    private static let idleCountMax: Int = 128

    let eventLoop: EventLoop
    /// A thread of low priority; nil if long commands stay on the shard.
    let longCommands: (any Executor)?
    /// Where the replies of all connections are encoded, one at a time.
    var replyBuffer: ByteWriter = ByteWriter(capacity: 0)
    /// The last one is used first, since its stack is probably in the CPU's cache.
    private var idle: [CommandRunner] = []
    /// It keeps no more idle runners than that, so none outlives the server.
    private var connectionCount: Int = 0
    /// The scratch memory for the headers of replies.
    var headerBuffer: ByteWriter = ByteWriter(capacity: 0)

    init(_ eventLoop: EventLoop, longCommands: (any Executor)? = nil) {
        self.eventLoop = eventLoop
        self.longCommands = longCommands
    }

    func addConnection() { connectionCount += 1 }

    func removeConnection() {
        connectionCount -= 1
        if idle.count > connectionCount { idle.popLast()?.retire() }
    }

    var hasRoom: Bool { idle.count < min(connectionCount, Self.idleCountMax) }

    func add(idle runner: CommandRunner) { idle.append(runner) }

    /// Calls `runCommand` in the returned task, after the other sockets of this poll have been read.
    func start(_ connection: DocumentConnectionHandler) -> Task<Void, Never>? {
        (idle.popLast() ?? CommandRunner(self)).start(connection)
    }
}
