// SPDX-License-Identifier: Apache-2.0

internal import NIOCore

/// The `CommandRunner`s of a shard. Like `ConnectionBatch`, it runs all commands of one poll, and then sends all replies.
final class CommandPool: @unchecked Sendable {  // Owner: the event loop.
    private static let idleCountMax: Int = 128

    let eventLoop: any EventLoop
    let slicer: TimeSlicer
    /// The last one is used first, since its stack is probably in the CPU's cache.
    private var idle: [CommandRunner] = []
    private var assigned: [CommandRunner] = []
    /// The runners that are being started, during which their connections can begin further commands.
    private var starting: [CommandRunner] = []
    private var replied: [DocumentConnectionHandler] = []
    /// It keeps no more idle runners than that, so none outlives the server.
    private var connectionCount: Int = 0
    private var isScheduled: Bool = false

    init(_ eventLoop: any EventLoop, _ slicer: TimeSlicer) {
        self.eventLoop = eventLoop
        self.slicer = slicer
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
        let runner = idle.popLast() ?? CommandRunner(self)
        assigned.append(runner)
        schedule()
        return runner.assign(connection)
    }

    /// Calls `sendReply` after the commands that are ready have run.
    func add(replied connection: DocumentConnectionHandler) {
        replied.append(connection)
        schedule()
    }

    private func schedule() {
        guard !isScheduled else { return }
        isScheduled = true
        eventLoop.execute { self.run() }
    }

    private func run() {
        swap(&starting, &assigned)
        for runner in starting { runner.start() }
        starting.removeAll(keepingCapacity: true)
        // A reply only assigns the next command, so none is added meanwhile.
        for connection in replied { connection.sendReply() }
        replied.removeAll(keepingCapacity: true)
        isScheduled = false
        if !assigned.isEmpty { schedule() }
    }
}
