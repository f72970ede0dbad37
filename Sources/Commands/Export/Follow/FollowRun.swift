// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment
import Glibc
internal import Model
internal import MongoProtocol
internal import TextFormat
internal import ToolSupport

/// One run of `tholos export --follow`: opens a change stream, copies the table or collection, and then writes the stream's events.
///
/// The stream starts before the copy, so a write that the copy misses has an event. Each event has the whole document, so one that
/// the copy has seen already does no harm.
final class FollowRun {
    private typealias Failure = FollowNodes.Failure

    private static let waitMilliseconds: Value = 500
    private static let startOver: String = "To start over, remove the token file and the output, and discard what was read from it."

    private let command: ExportCommand
    private let database: String
    private let collection: String
    private let format: ExportStyle.Format
    private let options: String
    private let journal: FollowJournal
    private let nodes: FollowNodes
    /// The ids of the open cursors.
    private var cursors: (stream: Int64, copy: Int64) = (0, 0)
    private var changeCount: Int = 0
    private var source: String { "\(database).\(collection)" }

    private init(_ command: ExportCommand) throws(ExportError) {
        self.command = command
        (database, collection) = try Self.namespace(of: command)
        format = try command.followFormat()
        options =
            "--format \(format == .ndjson ? "ndjson" : "json")" + (command.kcat ? " --kcat" : "")
            + (command.columnNames.isEmpty ? "" : " --columns " + command.columnNames.sorted().joined(separator: ","))
        journal = try FollowJournal(command, source: "\(database).\(collection)", options: options)
        nodes = FollowNodes(try ExportSource(command).documentNodes(), database: database, timeoutSeconds: command.retryFor ?? 600)
    }

    /// Returns the exit code.
    static func start(_ command: ExportCommand) async -> Int32 {
        Interruption.catchSignals()
        let error: ExportError
        do throws(ExportError) { error = try await FollowRun(command).run() } catch let failure { error = failure }
        if error != .interrupted || !command.quiet { ExportRun.say("tholos export: \(error)") }
        return error.exitCode
    }

    private static func namespace(of command: ExportCommand) throws(ExportError) -> (String, String) {
        let name: String = command.first ?? ""
        if command.documents { return try ExportRun.collectionName(name) }
        guard let table = TableName(name) else {
            throw .usage("expected KEYSPACE.TABLE, got \"\(name)\"; a collection needs --documents")
        }
        return (table.keyspace, table.table)
    }

    /// Returns why it has ended.
    private func run() async -> ExportError {
        if journal.checkpoint?.file?.size ?? 0 > 0, journal.output.fileSize == 0, let path = journal.tokenFile?.path {
            ExportRun.say("Warning: \(journal.output.name) gets only the changes after the token; for a new copy, remove \(path).")
        }
        var end: ExportError?
        while end == nil {
            let failure: Failure
            do throws(Failure) { try await follow() } catch { failure = error }
            for id in [cursors.stream, cursors.copy] { await nodes.close(cursor: id, of: collection) }
            cursors = (0, 0)
            switch failure {
            case .final(let error): end = error
            case .refused(let refusal): end = Self.error(for: refusal)
            case .transient(let reason):
                do { if try await nodes.failOver(after: reason) { ExportRun.say("Retrying: \(reason)") } } catch { end = error }
            }
        }
        await nodes.close()
        do {
            try journal.finish()
        } catch .closedPipe {
            // Its last lines will be written again.
        } catch {
            if error != end { ExportRun.say("tholos export: \(error)") }
        }
        if changeCount > 0 { note("Wrote \(Text.count(changeCount, "change")) of \(source).") }
        return end ?? .interrupted
    }

    private static func error(for refusal: ServerFailure) -> ExportError {
        switch refusal.code {
        case 286: .ended("\(refusal)\n\(startOver)")
        // The source has no change stream, or the token is malformed.
        case .commandNotSupportedOnView, .invalidNamespace, .failedToParse, 40647, 50811: .usage("\(refusal)")
        default: .failure("\(refusal)")
        }
    }

    private func note(_ text: String) { if !command.quiet { ExportRun.say(text) } }

    private func locally(_ body: () throws(ExportError) -> Void) throws(Failure) {
        do { try body() } catch { throw .final(error) }
    }

    /// Goes on from the checkpoint through the current node, until something fails.
    private func follow() async throws(Failure) -> Never {
        let listing: Document = try await nodes.run(["listCollections": 1, "filter": ["name": .string(collection)]])
        let entry: Document? = DocumentCursor(listing).batch.first
        let (info, saved): (Document?, Checkpoint?) = (entry?["info"]?.asDocument, journal.checkpoint)
        guard entry != nil || saved != nil else { throw .final(.usage("there is no table or collection \(source)")) }
        let id: Value = saved?.sourceID ?? info?["uuid"] ?? .null
        let isGone: Bool = saved != nil && id != info?["uuid"]
        if isGone, saved?.isCopied != true { throw otherSource }
        let lines: FollowLines = FollowLines(
            namespace: ["db": .string(database), "coll": .string(collection)],
            format: format,
            isForKcat: command.kcat,
            paths: paths(isTable: info?["readOnly"] == true)
        )
        let token: Value
        do {
            (cursors.stream, token) = try await openStream(after: saved?.token, lines)
        } catch .refused(let refusal) where isGone && refusal.code == 286 {
            throw otherSource
        }
        // A source that is gone may have changes left. They, and the event of its end, are before the present.
        var present: String?
        if isGone {
            let (cursor, now): (Int64, Value) = try await openStream(after: nil, lines)
            await nodes.close(cursor: cursor, of: collection)
            present = Self.text(of: now)
        }
        let start: Checkpoint = saved ?? Checkpoint(source: source, sourceID: id, options: options, token: token)
        try locally { () throws(ExportError) in try journal.begin(at: start) }
        if !start.isCopied {
            try await copy(lines)
            try locally { () throws(ExportError) in try journal.advance(to: start.token) }
        }
        try await writeChanges(lines, of: id, endingBefore: present)
    }

    private var otherSource: Failure {
        .final(
            .ended("the token is of another \(source): it was dropped or renamed, or this is another cluster\n\(Self.startOver)")
        )
    }

    /// Tokens sort as their events do.
    private static func text(of token: Value) -> String { token.asDocument?["_data"]?.asString ?? "" }

    private func paths(isTable: Bool) -> [String] {
        // As in CQL, a column's name may be quoted, and otherwise be in any case.
        let names: [String] = command.columnNames.flatMap { name -> [String] in
            guard isTable else { return [name] }
            return name.count > 2 && name.hasPrefix("\"") ? [String(name.dropFirst().dropLast())] : [name, name.lowercased()]
        }
        return names.isEmpty ? [] : Set(names.filter { !$0.hasPrefix("_id.") } + ["_id"]).sorted()
    }

    private func openStream(after token: Value?, _ lines: FollowLines) async throws(Failure) -> (cursor: Int64, token: Value) {
        let start: [(String, Value)] = token.map { [("resumeAfter", $0)] } ?? []
        let stage: Document = Document([("fullDocument", "stored"), ("showExpandedEvents", true)] + start)
        let reply: Document = try await nodes.run([
            "aggregate": .string(collection), "cursor": ["batchSize": 0],
            "pipeline": [["$changeStream": .document(stage)], ["$project": lines.eventProjection]],
        ])
        return (DocumentCursor(reply).id, try self.token(of: reply))
    }

    private func token(of reply: Document) throws(Failure) -> Value {
        guard let token = reply["cursor"]?.asDocument?["postBatchResumeToken"] else {
            throw .final(.failure("\(nodes.place) sent no resume token"))
        }
        return token
    }

    private func getMore(_ id: Int64, waiting: Bool) async throws(Failure) -> Document {
        let fields: [(String, Value)] = [
            ("getMore", .int64(id)), ("collection", .string(collection)), ("batchSize", .integer(command.pageSize)),
        ]
        return try await nodes.run(Document(fields + (waiting ? [("maxTimeMS", Self.waitMilliseconds)] : [])))
    }

    private func copy(_ lines: FollowLines) async throws(Failure) {
        // Progress would garble lines that go to the same terminal.
        let showsProgress: Bool = !command.quiet && !journal.output.isTerminal
        let isTerminal: Bool = showsProgress && isatty(STDERR_FILENO) == 1
        var progress: ExportProgress = ExportProgress(unit: "line", isTerminal: isTerminal, clock: SystemClock())
        defer { progress.status.erase().map(ExportRun.show) }
        var reply: Document = try await nodes.run([
            "find": .string(collection), "projection": lines.copyProjection, "batchSize": .integer(command.pageSize),
            "readConcern": ["level": "majority"], "noCursorTimeout": true,
        ])
        let before: Int = journal.output.byteCount
        while true {
            let cursor: DocumentCursor = DocumentCursor(reply)
            cursors.copy = cursor.id
            _ = nodes.noteProgress()
            var chunk: ExportChunk = ExportChunk(bytes: [], rowCount: cursor.batch.count)
            for document in cursor.batch { lines.append(copy: document, to: &chunk.bytes) }
            if cursor.id == 0 { chunk.bytes += lines.ending }
            try locally { () throws(ExportError) in try journal.output.write(chunk.bytes) }
            if let line = progress.add(chunk, byteCount: journal.output.byteCount - before), showsProgress { ExportRun.show(line) }
            if cursor.id == 0 { break }
            reply = try await getMore(cursor.id, waiting: false)
        }
        progress.status.erase().map(ExportRun.show)
        note(progress.summary(byteCount: journal.output.byteCount - before, destination: journal.output.name))
    }

    /// - Parameter present: set if the name no longer belongs to the source `id`.
    private func writeChanges(_ lines: FollowLines, of id: Value, endingBefore present: String?) async throws(Failure) -> Never {
        if present == nil { note("Following the changes of \(source) through \(nodes.place).") }
        var cause: Document?
        while true {
            let reply: Document = try await getMore(cursors.stream, waiting: true)
            let cursor: DocumentCursor = DocumentCursor(reply)
            cursors.stream = cursor.id
            _ = nodes.noteProgress()
            var (bytes, last): ([UInt8], Value?) = ([], nil)
            for event in cursor.batch where event["operationType"] != "invalidate" {
                guard FollowLines.writeTypes.contains(event["operationType"] ?? .null) else {
                    cause = event
                    continue
                }
                guard event["collectionUUID"] == id else { throw otherSource }
                lines.append(event: event, to: &bytes)
                (last, changeCount) = (event["_id"], changeCount + 1)
            }
            let (token, isOver): (Value, Bool) = (try token(of: reply), cursor.batch.last?["operationType"] == "invalidate")
            try locally { () throws(ExportError) in
                try journal.output.write(bytes.isEmpty ? [] : bytes + lines.ending)
                // The token stays before the end, so that the next run ends in the same way.
                if let reached = isOver || present != nil ? last : token { try journal.advance(to: reached) }
            }
            if isOver { throw .final(.ended("\(source) \(Self.fate(after: cause))\n\(Self.startOver)")) }
            if let present, Self.text(of: token) >= present { throw otherSource }
        }
    }

    private static func fate(after event: Document?) -> String {
        func name(_ field: String) -> String {
            ["db", "coll"].compactMap { event?[field]?.asDocument?[$0]?.asString }.joined(separator: ".")
        }
        return switch event?["operationType"]?.asString {
        case "drop": "was dropped or truncated"
        case "rename": "is gone: \(name("ns")) was renamed to \(name("to"))"
        case "modify": "was altered: a column was dropped or renamed, or cdc was turned off"
        default: "was dropped, truncated, renamed or altered"
        }
    }
}
