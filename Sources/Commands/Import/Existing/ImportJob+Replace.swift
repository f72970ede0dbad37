// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import CQL
internal import Client
internal import Environment
internal import Model
internal import ToolSupport

/// `--replace`: the records go into a staging table or collection, which then takes the old one's name.
extension ImportJob {
    var nameIsTaken: ImportError {
        .usage("\(options.table) exists; --replace replaces it, and --append adds to it")
    }

    /// Whether a table or collection has the name.
    func exists() async throws(ImportError) -> Bool {
        if let target { return try await attempting { try await target.table(options.table) } != nil }
        return try await collection(options.table)?.identity() != nil
    }

    /// The stored table's definition, fitted to the files; nil if the table is defined anew.
    func keptDefinition(for files: [InputFile]) async throws(ImportError) -> TableRevision? {
        guard options.replaces, !options.isDocuments, let stored = try await StoredTable(self), !stored.isCollection else {
            return nil
        }
        // Another key asks for another table.
        guard options.key == nil || namesKey(of: stored.table, exactly: true) else { return nil }
        var revision = try TableRevision(stored, files: files, job: self)
        if let difference = revision.headerDifference {
            let problem = "\(options.table) cannot keep its definition, because \(difference)"
            guard options.isAutomatic || options.dryRun || options.key != nil || options.rowNumber != nil else {
                throw .usage("\(problem); --key defines it anew")
            }
            output.warn(problem)
            return nil
        }
        try await revision.fitReplacement()
        for text in revision.changes + revision.warnings { output.warn("\(options.table): \(text)") }
        return revision
    }

    /// Whether files that could be a table replace a collection with the same fields, whose queries must keep working.
    func keepsCollection(for sample: Sample) async throws(ImportError) -> Bool {
        guard options.replaces, options.key == nil, options.rowNumber == nil, try await StoredTable(self)?.isCollection == true
        else {
            return false
        }
        let paths = sample.columns.enumerated().map {
            $1.name.isEmpty ? "field\($0 + 1)" : options.values.fieldColumns[$1.name] ?? $1.name
        }
        let names = Set(paths + paths.map { String($0.prefix { $0 != "." }) } + ["_id"])
        let example = try? await collection(options.table)?.examples().first
        guard let missing = example?.first(where: { !names.contains($0.name) })?.name else { return true }
        output.warn(
            "\(options.table) does not stay a collection, because the input lacks its field \(missing); --documents keeps it one"
        )
        return false
    }

    func replace(with given: [InputFile], sample: Sample?, keeping kept: TableRevision?) async throws(ImportError) -> Summary {
        let name = options.table
        if let file = given.first(where: \.isRejectFile) {
            throw .usage("\(file.path) is a reject file, so --replace would delete the records of the first import; omit --replace")
        }
        let wasCollection = try await checkReplaceable()
        let files = try kept?.numberedFiles(from: 0) ?? given
        if options.dryRun {
            if let kept { show(kept.table, sample: kept.sample) }
            return try await load(files, sample: sample, into: kept?.table)
        }
        let settings = try await kept?.stored.settings()
        let oldFields = wasCollection && options.isDocuments ? await storedFields() : nil
        let summary = try await swapInStaging(wasCollection: wasCollection) { (job) async throws(ImportError) in
            var table: ImportTable?
            if let kept, let settings {
                let origin = options.key != nil && kept.origin == .guessed ? .user : kept.origin
                let new = kept.table(named: job.options.table, like: settings, options: notes.properties(with: origin))
                job.show(new, sample: kept.sample)
                table = try await job.create(new)
            }
            let summary = try await job.load(files, sample: sample, into: table)
            guard summary.written > 0 else { throw .usage("the input has no records") }
            return summary
        }
        output.line("replaced \(name); its indexes and options are not carried over")
        // Scripts create the indexes again themselves, and would fail if they existed.
        for statement in settings?.indexStatements ?? [] { output.warn("to get an index back: \(statement)") }
        if let oldFields { await storedFields()?.changes(since: oldFields).forEach { output.warn("\(name): \($0)") } }
        return summary
    }

    /// Nil for a login that may not read the collection.
    private func storedFields() async -> StoredFields? { (try? await collection(options.table)?.examples()).map(StoredFields.init) }

    /// Prints a kept definition, with the remarks of a proposal if that would be the same.
    private func show(_ table: ImportTable, sample: Sample) {
        var keyed = options
        keyed.key = table.key.cql
        let plain = ImportTable(
            name: table.name,
            columns: table.columns.map { ImportColumn(name: $0.name, type: $0.type, role: $0.role) }
        )
        guard let proposal = try? TableProposal(sample, options: keyed), plain.columns.allSatisfy(proposal.table.columns.contains)
        else {
            return output.line(plain.createStatement + ";")
        }
        output.line(proposal.text)
        proposal.spellingWarnings.forEach(output.warn)
    }

    /// Lets `fill` create and load the staging table or collection, which then takes the old one's name.
    func swapInStaging(
        wasCollection: Bool,
        fill: (ImportJob) async throws(ImportError) -> Summary
    ) async throws(ImportError) -> Summary {
        let name = options.table
        let job = stagingJob()
        let staging = job.options.table
        guard try await !job.exists() else { throw .usage("\(staging) is left from an earlier --replace; drop it first") }
        output.line("loading \(staging), which replaces \(name) when it is complete")
        let summary: Summary
        do throws(ImportError) {
            summary = try await fill(job)
        } catch {
            do {
                try await drop(staging, isCollection: options.isDocuments)
            } catch {
                output.warn("the unfinished \(staging) may be left; drop it: \(error)")
            }
            throw error.adding("\(name) is unchanged")
        }
        do throws(ImportError) {
            if wasCollection != options.isDocuments { try await drop(name, isCollection: wasCollection) }
            if options.isDocuments { try await collection(staging)?.rename(to: name) } else { try await rename(staging) }
        } catch {
            throw error.adding("if \(name) was not replaced, the new \(options.unit) are in \(staging)")
        }
        // An interrupted import into the old one cannot be resumed any more.
        try? SmallFile(path: options.state, fileSystem: environment.fileSystem).remove()
        return summary
    }

    /// Drops the staging table of a killed run.
    ///
    /// Only an embedded database proves that no other import is filling it. On a server, `doctor` names it.
    func dropAbandonedStaging() async throws(ImportError) {
        guard isEmbedded, !options.dryRun else { return }
        var job = stagingJob()
        job.documents = documents ?? (target as? EmbeddedImportTarget)?.documents
        let staging = job.options.table
        guard (try? await job.exists()) == true else { return }
        let subject = "\(staging), which a killed --replace has left"
        // A run that was killed during the swap may have left the only copy.
        guard try await exists() else {
            return output.warn("the earlier records of \(options.table) may be in \(subject); the next import drops it")
        }
        do {
            try await job.drop(staging, isCollection: job.collection(staging)?.isReadOnly() == false)
            output.line("dropped \(subject)")
        } catch {
            output.warn("cannot drop \(subject); drop it in the shell")
        }
    }

    private var isEmbedded: Bool { target is EmbeddedImportTarget || documents?.isEmbedded == true }

    private func stagingJob() -> ImportJob {
        var job = self
        let number = isEmbedded ? Array(options.table.table.utf8).withView { Checksum.xxh3($0) } : environment.random.next()
        let name = ImportStaging.name(stem: FieldName.plain(options.table.table) ?? "new", number: number)
        job.options.table = TableName(keyspace: options.table.keyspace, table: name)
        job.options.rejectsPath = options.rejects
        job.options.isResumable = false
        if !options.hasChosenMaxRejects { job.options.maxRejects = 0 }
        job.documents = documents.map(BorrowedEndpoint.init)
        return job
    }

    /// Lets the database refuse before the files are loaded, and returns whether the old one is a collection.
    func checkReplaceable() async throws(ImportError) -> Bool {
        // The replacement of a table must not depend on the document port.
        if options.isDocuments, try await collection(options.table)?.isTimeSeries() == true {
            throw .usage(
                "--replace: \(options.table) is a time series collection; delete its measurements and import without --replace"
            )
        }
        guard target != nil else {
            guard try await collection(options.table)?.isReadOnly() == true else { return true }
            throw .usage("--replace: \(options.table) is a table or a view, which --documents cannot replace; drop it first")
        }
        do {
            try await rename(options.table)
            return false
        } catch {
            // CQL lists a collection like a table, so only the refusal tells.
            if error.description.contains("is a document collection") {
                if documents != nil || options.dryRun { return true }
                throw .usage("\(options.table) is a document collection: import into it with --documents")
            }
            let isOld = error.description.contains("Unknown property")
            let reason = isOld ? "the node is older than Tholos 0.5.0; drop the table instead" : "\(error)"
            // Who appends wants to keep the stored rows.
            let keeping = reason.replacing("or use TRUNCATE", with: "or import the file into a new table")
            throw .usage(options.appends ? "--append: " + keeping : "--replace: " + reason)
        }
    }

    private func rename(_ table: TableName) async throws(ImportError) {
        try await execute("ALTER TABLE \(table.cql) WITH replaces = \(CQLIdentifier.stringLiteral(options.table.table))")
    }

    private func drop(_ name: TableName, isCollection: Bool) async throws(ImportError) {
        if isCollection { try await collection(name)?.drop() } else { try await execute("DROP TABLE IF EXISTS \(name.cql)") }
    }

    func execute(_ statement: String) async throws(ImportError) {
        guard let target = target as? any SchemaTarget else { throw .usage("there is no database to replace a table in") }
        try await attempting { try await target.execute(statement) }
    }

    func collection(_ name: TableName) -> CollectionWriter? { documents.map { CollectionWriter(endpoint: $0, name: name) } }
}
