// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Glibc
internal import TextFormat

/// Where reports go: lines in large pieces to a file descriptor, or kept for a test.
package final class ReportOutput {
    private var pending: [UInt8] = []
    /// -1 keeps everything.
    private let descriptor: Int32

    private static let pendingCount = 1 << 16

    /// Output to a file descriptor.
    package init(descriptor: Int32) { self.descriptor = descriptor }

    /// Output that is kept, for `text`.
    package init() { descriptor = -1 }

    /// What was written and not yet handed on.
    package var text: String { String(decoding: pending, as: UTF8.self) }

    /// Writes a line, with its control characters escaped.
    package func line(_ text: String) { append(TerminalText.escaped(text)) }

    /// Writes a JSON value as a line.
    func line(_ json: JSON) { append(TerminalText.escaped(json: json.line())) }

    /// Writes a line at once.
    func note(_ text: String) {
        line(text)
        flush()
    }

    private func append(_ text: String) {
        pending += text.utf8
        pending.append(0x0A)
        if pending.count >= ReportOutput.pendingCount { flush() }
    }

    /// Hands on what is pending. Ends the process when that can't be written, as on a full disk: a part of a report
    /// must not pass for the whole.
    package func flush() {
        guard descriptor >= 0 else { return }
        let failure = StandardOutput.write(pending, to: descriptor)
        pending.removeAll(keepingCapacity: true)
        // Nobody can be told that errors can't be written.
        guard let failure, descriptor != 2 else { return }
        let errors = ReportOutput(descriptor: 2)
        errors.line("tholos sstable: cannot write the report: \(failure)")
        errors.flush()
        exit(1)
    }
}
