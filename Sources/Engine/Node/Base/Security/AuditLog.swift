// SPDX-License-Identifier: Apache-2.0

package import Environment
import Synchronization

/// Records logins, refusals and changes as JSON lines.
///
/// See docs/security.md.
///
/// `record` only queues an event, so any thread may call it. A flood from one source is counted instead of written, so that it
/// cannot rotate the history away.
package final class AuditLog: Sendable {
    package struct Options: Sendable {
        let folder: String
        let sizeMax: Int
        let writer: any Executor
        let notice: @Sendable (String) -> Void

        /// - Parameters:
        ///   - folder: created with the first event.
        ///   - sizeMax: the bytes of all files together.
        ///   - writer: a serial executor that may wait for the disk.
        ///   - notice: writes a line to the node's log.
        package init(folder: String, sizeMax: Int, writer: any Executor, notice: @escaping @Sendable (String) -> Void) {
            self.folder = folder
            self.sizeMax = sizeMax
            self.writer = writer
            self.notice = notice
        }
    }

    /// Events that share an allowance.
    ///
    /// The default value stands for all sources beyond `sourcesMax`.
    private struct Source: Hashable {
        var kind: AuditEvent.Kind?
        var host: String?
        var user: String?
    }

    private struct Allowance {
        var left: Int = AuditLog.burst
        var suppressedCount: Int = 0
    }

    private struct State {
        var queue: [(milliseconds: Int64, event: AuditEvent)] = []
        var allowances: [Source: Allowance] = [:]
        /// Events that found the queue full or the disk failing.
        var lostCount: Int = 0
        var isWriteDue: Bool = false
        var isRefillDue: Bool = false
    }

    /// A source may cause `burst` events at once, and `refill` more in each `period`.
    static let burst: Int = 1000
    private static let refill: Int = 20
    private static let period: UInt64 = 10_000_000_000
    private static let sourcesMax: Int = 256
    /// Repetitive events may fill half of it.
    private static let queueMax: Int = 8192

    private let clock: any Clock
    private let options: Options?
    private let state: Mutex<State> = Mutex(State())
    private let files: Mutex<AuditFiles?>

    init(_ environment: Environment, _ options: Options?) {
        clock = environment.clock
        self.options = options
        files = Mutex(options.map { AuditFiles(environment.fileSystem, folder: $0.folder, sizeMax: $0.sizeMax, notice: $0.notice) })
    }

    package func record(_ event: AuditEvent) {
        guard let writer = options?.writer else { return }
        let milliseconds: Int64 = clock.microsecondsSinceEpoch() / 1000
        state.withLock { state in
            if event.isRepetitive, !admit(event, &state) { return }
            guard state.queue.count < (event.isRepetitive ? Self.queueMax / 2 : Self.queueMax) else { return state.lostCount += 1 }
            state.queue.append((milliseconds, event))
            guard !state.isWriteDue else { return }
            state.isWriteDue = true
            writer.execute { self.write() }
        }
    }

    /// Writes what is queued and the counts of what was left out.
    ///
    /// Call it before the writer stops.
    package func finish() { options?.writer.execute { self.summarize() } }

    private func admit(_ event: AuditEvent, _ state: inout State) -> Bool {
        // The name in a failed login is whatever the client has sent.
        var source = Source(kind: event.kind, host: event.client?.withoutPort, user: event.kind == .loginFailure ? nil : event.user)
        if state.allowances[source] == nil, state.allowances.count >= Self.sourcesMax { source = Source() }
        var allowance: Allowance = state.allowances[source] ?? Allowance()
        let isAdmitted: Bool = allowance.left > 0
        if isAdmitted { allowance.left -= 1 } else { allowance.suppressedCount += 1 }
        state.allowances[source] = allowance
        scheduleRefill(&state)
        return isAdmitted
    }

    private func scheduleRefill(_ state: inout State) {
        guard !state.isRefillDue, !state.allowances.isEmpty else { return }
        state.isRefillDue = true
        options?.writer.schedule(after: Self.period) { [self] in
            summarize()
            self.state.withLock { state in
                for source in state.allowances.keys { state.allowances[source]?.left += Self.refill }
                state.allowances = state.allowances.filter { $0.value.left < Self.burst || $0.value.suppressedCount > 0 }
                state.isRefillDue = false
                scheduleRefill(&state)
            }
        }
    }

    private func summarize() {
        let milliseconds: Int64 = clock.microsecondsSinceEpoch() / 1000
        state.withLock { state in
            for (source, allowance) in state.allowances where allowance.suppressedCount > 0 {
                let action: String = source.kind?.rawValue ?? "various"
                var event = AuditEvent(.suppressed, user: source.user, client: source.host, port: nil, action: action)
                event.count = allowance.suppressedCount
                state.queue.append((milliseconds, event))
                state.allowances[source]?.suppressedCount = 0
            }
        }
        write()
    }

    private func write() {
        var (queue, lostCount) = state.withLock { state in
            defer { (state.queue, state.lostCount, state.isWriteDue) = ([], 0, false) }
            return (state.queue, state.lostCount)
        }
        let atStake: Int = queue.count + lostCount
        if lostCount > 0 {
            var event = AuditEvent(.suppressed, user: nil, client: nil, port: nil, action: "various", error: "not written")
            event.count = lostCount
            queue.append((clock.microsecondsSinceEpoch() / 1000, event))
        }
        guard !queue.isEmpty else { return }
        let lines: [[UInt8]] = queue.map { $0.event.line(atMilliseconds: $0.milliseconds) }
        if files.withLock({ $0?.append(lines) }) == false { state.withLock { $0.lostCount += atStake } }
    }
}
