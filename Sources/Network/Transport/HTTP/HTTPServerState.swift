// SPDX-License-Identifier: Apache-2.0

internal import Reactor

/// Counts the connections and the running tasks of one HTTP server.
final class HTTPServerState: @unchecked Sendable {  // Owner: `loop`.
    let settings: HTTPServerSettings
    let gate: HTTPServer.Gate
    let loop: EventLoop
    let notices: RareNotices
    let stalls: StallPolicy
    let largeBodies: LargeMessageSpace
    var isClosing: Bool = false

    private let name: String
    private var handlers: [HTTPConnectionHandler] = []
    private var lastNumber: UInt64 = 0
    private var taskCount: Int = 0
    private var hasWaitEnded: Bool = false
    private var waiters: [CheckedContinuation<Void, Never>] = []

    init(_ settings: HTTPServerSettings, name: String, gate: @escaping HTTPServer.Gate, loop: EventLoop) {
        self.settings = settings
        self.name = name
        self.gate = gate
        self.loop = loop
        notices = RareNotices(settings.notice)
        stalls = StallPolicy(
            timeout: UInt64(settings.idleSeconds) * 1_000_000_000,
            parkedSizeMax: settings.bodySpace,
            notices: notices
        )
        largeBodies = LargeMessageSpace(sizeMax: settings.bodySpace)
    }

    /// A number above all earlier ones.
    func nextNumber() -> UInt64 {
        lastNumber += 1
        return lastNumber
    }

    /// Serves a new connection. At the limit it replaces another, or is closed if all are busy.
    func admit(_ connection: Connection) {
        let limit = settings.connectionLimit
        if handlers.count >= limit {
            guard closeLeastBusy() else {
                notices.tell("Refusing connections for \(name): \(limit) running commands is the limit")
                return connection.close()
            }
            notices.tell("Closing idle connections for \(name): \(limit) connections is the limit")
        }
        let handler = HTTPConnectionHandler(connection, server: self)
        handlers.append(handler)
        connection.onClose = { self.handlers.removeAll { $0 === handler } }
        connection.delegate = handler
        settings.tls?.protect(connection, speaking: .http)
    }

    /// Closes the connection that loses least, and of those the one whose last response is oldest; false if all are busy.
    private func closeLeastBusy() -> Bool {
        let ranked = handlers.map { (handler: $0, rank: ($0.activity, $0.lastUse)) }
        guard let least = ranked.min(by: { $0.rank < $1.rank }), least.rank.0 != .busy else { return false }
        least.handler.close()
        return true
    }

    /// Runs `work` in a task, and `then` with its result on the loop.
    func run<Value: Sendable>(_ work: @escaping @Sendable () async -> Value, then: @escaping @Sendable (Value) -> Void) {
        taskCount += 1
        Task {
            let value = await work()
            loop.execute { [self] in
                then(value)
                taskCount -= 1
                if taskCount == 0, !waiters.isEmpty { endWait() }
            }
        }
    }

    /// Waits until no task runs, for at most `timeout` nanoseconds. Call it from any thread, before stopping the loop.
    func waitForTasks(timeout: UInt64) async {
        await withCheckedContinuation { (continuation: CheckedContinuation<Void, Never>) in
            let isPosted = loop.submit { [self] in
                waiters.append(continuation)
                // An earlier caller may be stopping the loop, which would drop the timer.
                if taskCount == 0 || hasWaitEnded { return endWait() }
                loop.schedule(after: timeout) { self.endWait() }
            }
            if !isPosted { continuation.resume() }
        }
    }

    private func endWait() {
        hasWaitEnded = true
        for waiter in exchange(&waiters, with: []) { waiter.resume() }
    }
}
