// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment

/// How far a comparison with Cassandra has come. Its file has a title, a BSON document and that document's checksum.
struct VerificationState {
    private static let title: [UInt8] = Array("tholos-verify-cassandra-state 1\n".utf8)

    let file: SmallFile
    /// Of both clusters, their definitions, the options and the `PastUndos`.
    let fingerprint: Int64
    /// When the first run began, in microseconds since 1970.
    var startTime: Int64
    var finishedTableCount: Int = 0
    /// Where the current table goes on.
    var token: Int64 = .min
    var rowCount: Int = 0
    /// The warnings about the rows so far, which a resumed run does not read again.
    var warnings: [String] = []
    /// How much of the unfinished file of `--save-keys` belongs to this state.
    var keyByteCount: Int = 0

    /// Continues from the file if it is of the same comparison, and returns whether it did.
    mutating func resume(_ report: DifferenceReport, _ migration: Migration, keys: KeyFileWriter?) throws -> Bool {
        guard let bytes = try file.read(limit: 64 << 20) else { return false }
        guard bytes.starts(with: Self.title) else {
            throw ImportError.usage("\(file.path) is not the state of a comparison; remove it, or name another file with --resume")
        }
        guard !migration.command.fresh else { return false }
        guard let saved = CopyState.document(in: bytes.dropFirst(Self.title.count)),
            saved["fingerprint"]?.asExactInt64 == fingerprint
        else {
            migration.say(
                "starting over: \(file.path) is damaged, or of other clusters, definitions or options, or older than an undo"
            )
            return false
        }
        let savedTime = saved["startTime"]?.asExactInt64 ?? 0
        if let keys, try !keys.resume(runOf: savedTime, byteCount: Int(saved["keyBytes"]?.asExactInt64 ?? 0)) {
            migration.say("starting over: \(keys.partialPath) lacks the keys of the interrupted run")
            return false
        }
        startTime = savedTime
        finishedTableCount = max(0, Int(saved["tables"]?.asExactInt64 ?? 0))
        token = saved["token"]?.asExactInt64 ?? .min
        rowCount = Int(saved["rows"]?.asExactInt64 ?? 0)
        migration.say(
            "resuming the comparison of \(CatchUp.text(startTime)) after \(Migration.count(rowCount, "row")); --fresh starts over"
        )
        migration.say("warning: those rows are not read again; use --fresh if either side has had a write or an import since then")
        warnings = saved["warnings"]?.asArray?.compactMap(\.asString) ?? []
        warnings.forEach(migration.say)
        let counts = saved.documents("counts").map { ($0["subject"]?.asString ?? "", Int($0["count"]?.asExactInt64 ?? 0)) }
        report.restore(counts: Dictionary(counts) { $1 }, lines: saved["lines"]?.asArray?.compactMap(\.asString) ?? [])
        return true
    }

    func save(_ report: DifferenceReport) throws {
        let counts: [Value] = report.counts.map { .document(["subject": .string($0), "count": .integer($1)]) }
        let body: Document = [
            "fingerprint": .integer(Int(fingerprint)), "startTime": .integer(Int(startTime)),
            "tables": .integer(finishedTableCount), "keyBytes": .integer(keyByteCount),
            "token": .integer(Int(token)), "rows": .integer(rowCount), "counts": .array(counts),
            "lines": .array(report.lines.map { .string($0) }), "warnings": .array(warnings.map(Value.string)),
        ]
        try file.write(Self.title + body.array + CopyState.checksum(body.array))
    }
}
