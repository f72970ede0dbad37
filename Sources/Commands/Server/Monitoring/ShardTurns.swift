// SPDX-License-Identifier: Apache-2.0

internal import Admission
import Bytes
internal import Environment
internal import Reactor

/// Shows operators how long the shards are busy between two polls, and logs their stalls.
final class ShardTurns: Sendable {
    /// The least time between two lines of one kind, in nanoseconds.
    private static let noticeInterval: UInt64 = 60_000_000_000

    private let loops: LoopGroup

    init(_ loops: LoopGroup, _ running: RunningRequests, _ environment: Environment, notice: @escaping @Sendable (String) -> Void) {
        self.loops = loops
        // A stall without a request, as at the start, must not keep the log from naming a request.
        let named: Collected<(quietUntil: UInt64, omitted: Int)> = Collected((0, 0))
        let unnamed: Collected<(quietUntil: UInt64, omitted: Int)> = Collected((0, 0))
        for (shard, loop) in loops.executors.enumerated() {
            let report: @Sendable (Stall) -> Void = { stall in
                let now: UInt64 = environment.clock.monotonicNanoseconds()
                let oldest: (any RunningRequest)? = stall.cause == nil ? running.all.first { !$0.request.mayIdle }?.request : nil
                var omitted: Int?
                (stall.cause == nil && oldest == nil ? unnamed : named).change { log in
                    guard now >= log.quietUntil else { return log.omitted += 1 }
                    (omitted, log) = (log.omitted, (now + Self.noticeInterval, 0))
                }
                guard let omitted else { return }
                // Describing a large request would be the next stall.
                environment.computing.execute {
                    LogLevel.info.write(Self.line(stall, on: shard, oldest: oldest?.summary, omitted: omitted), to: notice)
                }
            }
            loop.execute { loop.onStall(report) }
        }
    }

    static func line(_ stall: Stall, on shard: Int, oldest: RequestSummary?, omitted: Int) -> String {
        var line: String = "Shard \(shard) served no other request for \(stall.duration / 1_000_000) ms"
        if let cause = stall.cause { line += ", because of \(cause)" }
        if let oldest { line += "; the oldest running request is on \(oldest.table): \(oldest.shape)" }
        return TerminalText.escaped(line) + (omitted > 0 ? " (\(omitted) more stalls since the last such line)" : "")
    }

    /// Of all shards together.
    func times() async -> TurnTimes {
        var sum: TurnTimes = TurnTimes()
        for loop in loops.executors { sum.add(await loop.run { loop.turnTimes } ?? TurnTimes()) }
        return sum
    }
}
