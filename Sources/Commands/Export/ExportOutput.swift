// SPDX-License-Identifier: Apache-2.0

internal import Environment
import Glibc
internal import ToolSupport

/// Writes the file of an export, or its parts one after the other, and reports the progress on standard error.
final class ExportOutput {
    private let command: ExportCommand
    private let showsProgress: Bool
    private var progress: ExportProgress?
    /// The file that is being written.
    private var file: ExportFile?
    private var finishedByteCount: Int = 0
    /// Which part is being written.
    var part: Int = 0

    /// Opens a single file at once, so that a wrong name is refused before anything is read.
    init(_ command: ExportCommand) throws(ExportError) {
        self.command = command
        // Progress would garble rows that go to the same terminal.
        showsProgress = !command.quiet && !(command.path == nil && isatty(STDOUT_FILENO) == 1)
        if command.parts == nil { try open(command.path) }
    }

    private var byteCount: Int { finishedByteCount + (file?.byteCount ?? 0) }

    /// What a failure leaves behind; nil if nothing was written.
    var consequence: String? {
        guard byteCount > 0 else { return nil }
        if command.parts != nil { return "The same command writes the missing parts." }
        return file?.isStream == true ? "The output is incomplete." : "No file was written."
    }

    func open(_ path: String?) throws(ExportError) {
        file = try ExportFile(path: path, compression: command.chosenCompression(), parquetCodec: command.parquetCodec)
    }

    func closeFile() throws(ExportError) {
        try file?.finish()
        finishedByteCount = byteCount
        file = nil
    }

    /// Gives `produce` a function that writes to the open file, and finishes the export if it returns.
    func writing(_ unit: String, _ produce: (RowExport.Write) async throws(ExportError) -> Void) async throws(ExportError) {
        progress = ExportProgress(unit: unit, isTerminal: isatty(STDERR_FILENO) == 1 && showsProgress, clock: SystemClock())
        do throws(ExportError) {
            defer { progress?.status.erase().map(ExportRun.show) }
            try await produce(write)
            try closeFile()
        } catch {
            // A table that is dropped meanwhile is no mistake in the arguments.
            if case .usage(let text) = error, byteCount > 0 { throw .failure(text) }
            throw error
        }
        guard !command.quiet, let progress else { return }
        ExportRun.say(progress.summary(byteCount: byteCount, destination: command.path ?? "standard output"))
    }

    private func write(_ chunk: ExportChunk) throws(ExportError) {
        if Interruption.bySignal.isRequested { throw .interrupted }
        try file?.write(chunk)
        var chunk = chunk
        if !chunk.isSurvey { chunk.share = chunk.share.map { (Double(part) + $0) / Double(command.parts ?? 1) } }
        let count = byteCount
        if let line = progress?.add(chunk, byteCount: count), showsProgress { ExportRun.show(line) }
    }
}
