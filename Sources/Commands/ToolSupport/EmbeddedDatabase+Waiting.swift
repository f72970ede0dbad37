// SPDX-License-Identifier: Apache-2.0

package import Assembly
internal import Bytes
import Glibc

extension EmbeddedDatabase {
    /// Waits for the views and indexes that a statement needs, with their progress on standard error.
    ///
    /// A tool ends with its last statement, so nobody else would finish them.
    ///
    /// - Returns: why a view is still incomplete, if one is. A query refuses an incomplete index by itself.
    package func finishBuilds(for statement: String, isQuiet: Bool = false) async -> String? {
        guard var last = build(neededBy: statement) else { return nil }
        func show(_ text: String) { if !isQuiet { _ = write(STDERR_FILENO, text, text.utf8.count) } }
        var lastChange = now
        var status = StatusLine(isTerminal: isatty(STDERR_FILENO) == 1, now: now)
        defer { status.erase().map(show) }
        while let current = build(neededBy: statement) {
            if current != last { lastChange = now }
            last = current
            let name = TerminalText.escaped("the \(current.isView ? "view" : "index") \(current.name)")
            let isStalled = now - lastChange > (hasDamage ? 5 : 60) * 1_000_000_000
            if isStalled || Task.isCancelled || Interruption.bySignal.isRequested {
                let cause = isStalled ? "has stalled; check the free disk space, and run tholos sstable verify" : "was interrupted"
                return current.isView ? "\(name) is \(current.percent)% complete, and its build \(cause)" : nil
            }
            if status.isDue(at: now) { show(status.show("building \(name): \(current.percent)%", at: now)) }
            // tidy: sleep: a command-line tool, outside of the simulator
            try? await Task.sleep(for: .milliseconds(10))
        }
        return nil
    }
}
