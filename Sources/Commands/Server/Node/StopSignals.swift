// SPDX-License-Identifier: Apache-2.0

import Bytes
import Foundation
import Synchronization

/// SIGTERM, SIGINT and SIGHUP, which tell a node to stop, from before it starts until it has stopped.
///
///     starting ──noteReady──> ready ──signal──> stopping
///        └──signal──> ended                        └──signal──> ended
///
/// Who is ended at once loses nothing: what was acknowledged is in the commit log. The process itself has to see to it, since
/// the first process of a container isn't ended by a signal that it leaves to the system.
package final class StopSignals: Sendable {
    private enum Phase {
        case starting
        case ready
        /// Since when, in nanoseconds, and by which signal.
        case stopping(since: UInt64, by: Int32)
    }

    private let phase = Mutex(Phase.starting)
    private let stops: AsyncStream<Int32>
    private let stop: AsyncStream<Int32>.Continuation
    private let notice: @Sendable (String) -> Void

    /// The ends of a pipe: a signal's handler may do little else than write.
    private static let wire: (output: Int32, input: Int32) = {
        var ends: [Int32] = [-1, -1]
        let status = pipe(&ends)
        invariant(status == 0, "no descriptors for signals")
        return (ends[0], ends[1])
    }()

    /// A signal that comes again within so many nanoseconds is the same one: `timeout` sends it to the process, and then to
    /// the process's group.
    private let echoTime: UInt64

    private init(echoTime: UInt64, notice: @escaping @Sendable (String) -> Void) {
        self.echoTime = echoTime
        let (stream, continuation) = AsyncStream<Int32>.makeStream()
        stops = stream
        stop = continuation
        self.notice = notice
    }

    /// Takes the signals from now on. To be called once in a process.
    ///
    /// - Parameters:
    ///   - echoTime: within how many nanoseconds a signal that comes again is the same one.
    ///   - notice: told why the process ends when it does so at once.
    package static func take(
        echoTime: UInt64 = 1_000_000_000,
        notice: @escaping @Sendable (String) -> Void
    ) -> StopSignals {
        let signals = StopSignals(echoTime: echoTime, notice: notice)
        // Touched here so that the handler never runs the lazy initialiser.
        let output = wire.output
        DispatchQueue(label: "signals").async {
            var number: UInt8 = 0
            while true {
                if read(output, &number, 1) == 1 { signals.came(Int32(number)) }
            }
        }
        var action = sigaction()
        action.__sigaction_handler.sa_handler = { number in
            let before = errno
            var byte = UInt8(truncatingIfNeeded: number)
            _ = write(StopSignals.wire.input, &byte, 1)
            errno = before
        }
        action.sa_flags = Int32(SA_RESTART)
        sigaction(SIGTERM, &action, nil)
        sigaction(SIGINT, &action, nil)
        // Under nohup, SIGHUP stays ignored.
        var inherited = sigaction()
        sigaction(SIGHUP, nil, &inherited)
        if unsafeBitCast(inherited.__sigaction_handler.sa_handler, to: Int.self) != unsafeBitCast(SIG_IGN, to: Int.self) {
            sigaction(SIGHUP, &action, nil)
        }
        // The reader of the log may be gone, as after a hangup.
        signal(SIGPIPE, SIG_IGN)
        return signals
    }

    /// Notes that the node serves clients: the next signal lets it finish what is in work.
    package func noteReady() { phase.withLock { $0 = .ready } }

    /// The signal by which a node that is ready is told to stop. The next one ends the process.
    package func first() async -> Int32 {
        for await number in stops { return number }
        return SIGTERM
    }

    /// What people call a signal.
    package static func name(_ number: Int32) -> String {
        number == SIGTERM ? "SIGTERM" : number == SIGHUP ? "SIGHUP" : "SIGINT"
    }

    private func came(_ number: Int32) {
        let now = DispatchTime.now().uptimeNanoseconds
        let before = phase.withLock { phase in
            let before = phase
            if case .ready = phase { phase = .stopping(since: now, by: number) }
            return before
        }
        switch before {
        case .starting:
            notice("Stopped (\(Self.name(number))) before it was ready")
            _exit(0)
        case .ready:
            stop.yield(number)
        case .stopping(let since, let first):
            if number == first, now - since < echoTime { return }
            // A closing terminal or session sends SIGHUP, often together with SIGTERM. Nobody is asking to skip the flush.
            if number == SIGHUP || (first == SIGHUP && now - since < echoTime) { return }
            notice("Exiting without a flush (second signal, \(Self.name(number))): the next start replays the commit log")
            Self.end(by: number)
        }
    }

    /// Ends the process as if it had never taken the signal.
    private static func end(by number: Int32) -> Never {
        signal(number, SIG_DFL)
        // A queue's threads keep signals off.
        var own = sigset_t()
        sigemptyset(&own)
        sigaddset(&own, number)
        pthread_sigmask(SIG_UNBLOCK, &own, nil)
        raise(number)
        _exit(128 + number)
    }
}
