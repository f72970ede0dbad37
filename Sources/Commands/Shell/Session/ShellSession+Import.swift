// SPDX-License-Identifier: Apache-2.0

internal import Import
import ShellLanguage
internal import ToolSupport

extension ShellSession {
    /// Runs `tholos import` in this process, on the shell's database; whether every record was written.
    func runImport(_ arguments: [String], statement: String, prefix: String) async -> Bool {
        if documents.transaction != nil {
            warn("IMPORT is not part of the open transaction; session.abortTransaction() does not undo it")
        }
        let interruption: Interruption = Interruption()
        let prompt: ImportPrompt = ImportPrompt(
            documents: settings.knowsDocumentPort ? backend.documents : nil,
            keyspace: settings.keyspace,
            interruption: interruption,
            keepsOutputClear: settings.format != .table && !console.isInteractive
        ) { [backend] () async throws(ImportError) -> any ImportTarget in
            // Another server may listen on the default CQL port.
            guard !backend.defersCQL else {
                throw ImportError.usage(
                    "the shell has only the node's document port; add --documents, or start the shell with --port"
                )
            }
            return try await backend.importTarget()
        }
        // The import writes its lines as they come, past the console's buffer.
        console.flush()
        let watch: Task<Void, Never>? = console.whenInterrupted { interruption.request() }
        defer { watch?.cancel() }
        catalog.isStale = true
        do throws(ImportError) {
            guard try await ImportCommand.run(arguments.map(HomeFolder.expand), at: prompt) != ImportExit.complete else {
                return true
            }
            return fail(prefix + "IMPORT: not everything was imported")
        } catch {
            return fail(prefix + "IMPORT: \(error)" + Self.lookalikeNote(in: statement))
        }
    }

    /// Names `IMPORT` if a query has a file in the place of a table, as DuckDB allows.
    static func importAdvice(for words: [StatementWord]) -> String? {
        for index in words.indices.dropFirst(2) where words[index].kind == .string && !words[index - 2].matches("DISTINCT") {
            let path: String = words[index].text
            guard ["FROM", "JOIN"].contains(where: words[index - 1].matches), path.contains(#/\.[A-Za-z]\w*$/#) else { continue }
            return "To query a file, first make it a table: IMPORT '\(path.replacing("'", with: "''"))'"
        }
        return nil
    }
}
