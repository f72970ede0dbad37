// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment

/// Keeps the token file in step with the output: a token is saved only when the lines before it are on disk, or have left the pipe.
final class FollowJournal {
    /// The nanoseconds between two saves, and between two that follow no new line.
    private static let interval: UInt64 = 1_000_000_000
    private static let idleInterval: UInt64 = 10_000_000_000

    let output: FollowOutput
    let tokenFile: TokenFile?
    /// After all lines that were written; nil before the first stream is open.
    private(set) var checkpoint: Checkpoint?
    private let clock: SystemClock = SystemClock()
    /// With a pipe, a checkpoint waits for one interval, since a reader that fails may drop what it has just read.
    private var waiting: (checkpoint: Checkpoint, byteCount: Int)?
    private var lastAttempt: UInt64 = 0
    /// Nil until this run has touched its output.
    private var lastSave: (time: UInt64, byteCount: Int, isCopied: Bool)?
    /// The bytes of a named file that the checkpoint covers.
    private var fileSize: Int = 0

    /// Reads the token file, and refuses one that does not belong to the source, the options and the output.
    init(_ command: ExportCommand, source: String, options: String) throws(ExportError) {
        output = try FollowOutput(path: command.path)
        let tokenPath: String? = command.tokenFile ?? output.filePath.map { $0 + ".token" }
        if let tokenPath, TokenFile.resolved(tokenPath) == command.path.map(TokenFile.resolved) {
            throw .usage("--token-file names the output; name another file")
        }
        tokenFile = try tokenPath.map(TokenFile.init)
        checkpoint = try tokenFile?.load()
        let name: String = "the token file \(tokenPath ?? "")"
        if let saved = checkpoint, saved.source != source {
            throw .usage("\(name) belongs to \(saved.source), not to \(source); name another with --token-file")
        }
        if let saved = checkpoint, saved.options != options {
            throw .usage("\(name) was saved with \"\(saved.options)\", not \"\(options)\"; pass those options, or start over")
        }
        // An empty or missing file has been rotated, and gets the lines from the token on.
        guard output.fileSize > 0 else { return }
        guard let saved = checkpoint else {
            throw .usage("\(output.name) is not empty, and \(name) does not exist; remove the file, or pass its --token-file")
        }
        guard let mark = saved.file, output.mark(at: mark.size) == mark else {
            throw .usage("\(output.name) does not hold the lines that \(name) was saved after; name that file or a new one")
        }
        fileSize = mark.size
    }

    /// Call it when a stream has opened, before its first line: it removes the lines that a named file has behind the checkpoint.
    func begin(at start: Checkpoint) throws(ExportError) {
        try output.truncate(to: fileSize)
        checkpoint = start
        if lastSave == nil { try save(start, byteCount: 0) }
    }

    /// Notes that the copy and all changes up to `token` are written.
    func advance(to token: Value) throws(ExportError) {
        checkpoint?.token = token
        checkpoint?.isCopied = true
        fileSize = output.fileSize
        let now: UInt64 = clock.monotonicNanoseconds()
        guard let checkpoint, now - lastAttempt >= Self.interval else { return }
        lastAttempt = now
        guard output.isPipe else { return try saveIfDue(checkpoint, byteCount: output.byteCount) }
        if let waiting {
            guard try output.isRead(upTo: waiting.byteCount) else { return }
            try saveIfDue(waiting.checkpoint, byteCount: waiting.byteCount)
        }
        waiting = (checkpoint, output.byteCount)
    }

    /// Saves the last checkpoint, unless a pipe's reader does not take its lines within a second.
    func finish() throws(ExportError) {
        guard let checkpoint, lastSave != nil, tokenFile != nil else { return }
        try output.truncate(to: fileSize)
        for _ in 0..<10 {
            if output.isPipe, try !output.isRead(upTo: output.byteCount, afterMilliseconds: 100) { continue }
            return try save(checkpoint, byteCount: output.byteCount)
        }
    }

    private func saveIfDue(_ checkpoint: Checkpoint, byteCount: Int) throws(ExportError) {
        // An idle source's token must move too, or it would fall out of the history.
        if let lastSave, lastSave.isCopied, lastSave.byteCount == byteCount, lastAttempt < lastSave.time + Self.idleInterval {
            return
        }
        try save(checkpoint, byteCount: byteCount)
    }

    private func save(_ checkpoint: Checkpoint, byteCount: Int) throws(ExportError) {
        if let tokenFile {
            var saved: Checkpoint = checkpoint
            try output.sync()
            saved.file = output.mark(at: fileSize)
            try tokenFile.save(saved)
        }
        lastSave = (clock.monotonicNanoseconds(), byteCount, checkpoint.isCopied)
    }
}
