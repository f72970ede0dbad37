// SPDX-License-Identifier: Apache-2.0

internal import TextFormat
internal import ToolSupport

extension ImportJob {
    /// Before an import replaces rows by a key that no user chose: counts them, asks, and saves the table.
    func protectRows(from files: [InputFile]) async throws(ImportError) {
        // COPY behaves as in cqlsh, and --append has checked the keys itself.
        guard options.detects, !options.appends, let stored = try await StoredTable(self), stored.origin != .user else { return }
        let name = options.table
        let key = stored.table.key
        // With these options the user has chosen the key, or the numbers in it.
        guard options.rowNumber == nil || stored.origin == .guessed, !namesKey(of: stored.table) else { return }
        let subject =
            "the key (\(FieldName.list(key.columns))) of \(name) was \(stored.origin == .guessed ? "guessed" : "generated")"
        let advice = "--append keeps all rows, and --key \(TableProposal.argument(key.cql)) confirms the key"
        let lacking: String? = await !stored.isReadable() ? "SELECT" : stored.maskedColumns().isEmpty ? nil : "UNMASK"
        if let lacking {
            return output.warn(
                "\(subject), and without \(lacking) the rows that are replaced cannot be counted or saved; \(advice)"
            )
        }
        if files.contains(where: \.isPipe) {
            output.warn("\(subject), and the rows that would be replaced cannot be counted for a pipe. With a file, \(advice)")
        } else {
            let survey = try RecordSurvey(files, table: stored.table, job: self)
            try await survey.add(stored)
            let count = try survey.lostCount()
            guard count > 0 else { return }
            output.warn("\(subject): \(Text.count(count, "row")) would be replaced by different ones with the same key; \(advice)")
        }
        guard !options.dryRun else { return }
        guard output.confirm("Replace these rows?") ?? true else { throw .usage("\(name) is unchanged") }
        let path: String
        do { path = try await SnapshotFile.write(stored, job: self) } catch {
            throw error.adding("\(name) is unchanged, because it has no snapshot to return to")
        }
        let words = (invocation + ["--replace", name.cql, path]).map(ImportCommand.shellWord).joined(separator: " ")
        output.warn("saved a snapshot of \(name); to return to it: \(words)")
    }
}
