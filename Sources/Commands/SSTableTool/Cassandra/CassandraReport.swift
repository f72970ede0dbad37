// SPDX-License-Identifier: Apache-2.0

internal import Arguments
internal import Bytes
internal import CQL
internal import CassandraSSTable
internal import Environment
internal import Model
internal import TextFormat

/// `tholos sstable dump` and `info` on the SSTables of Cassandra.
struct CassandraReport {
    private let sstables: [SSTableDescriptor]
    private let isJSON: Bool
    private let fileSystem: POSIXFileSystem = POSIXFileSystem()
    private let output: ReportOutput = ReportOutput(descriptor: 1)
    private let errors: ReportOutput = ReportOutput(descriptor: 2)

    /// Nil unless all paths are files of Cassandra, or folders that hold those directly.
    init?(_ common: SSTableCommand.Common) throws {
        let fileSystem = POSIXFileSystem()
        let names = common.paths.map { (try? fileSystem.list($0)) ?? [$0] }
        // A pattern of the shell also names the other components of an SSTable.
        let components = ["-Data.db", "-Statistics.db"]
        let isForeign = zip(common.paths, names).allSatisfy { path, names in
            !names.contains { $0.hasSuffix(".sst") } && (names == [path] || names.contains { $0.hasSuffix("-Data.db") })
        }
        guard isForeign, names.joined().contains(where: { components.contains(where: $0.hasSuffix) }) else { return nil }
        isJSON = common.json
        sstables = try TableRun.reportingErrors {
            do throws(CassandraError) {
                return try SSTableFinder(common.paths, fileSystem: fileSystem).sstables
            } catch {
                throw error.kind == .mismatch ? SSTableLocator.Failure(description: error.description) : error
            }
        }
    }

    func dump(_ options: DumpReport.Options) throws {
        guard !options.isMerged else {
            throw ValidationError("--merged does not read Cassandra's files; load them with `tholos import --format cassandra`")
        }
        var selection = KeySelection(values: options.key, tokens: options.tokens)
        try forEachFile { path, contents in
            let ranges = selection.bounds(in: contents.table)
            let keys = KeyText(table: contents.table)
            var printer = DumpPrinter(output, options, keys: keys, subject: ("file", path), hasTitle: sstables.count > 1)
            // The reader uses no index, so it passes over the other partitions.
            while !ranges.isEmpty, !printer.isDone, let (key, value) = try contents.next() {
                guard ranges.contains(where: { Self.contains($0, key) }) else { continue }
                selection.markFound(key)
                printer.add(key: key, value: value)
            }
            return printer.isSound
        }
        if options.limit == nil, let note = selection.missingNote { errors.note(note) }
        guard let problem = selection.problem else { return }
        errors.note("tholos sstable dump: \(problem)")
        throw ExitCode(2)
    }

    private static func contains(_ bounds: KeyBounds, _ key: ByteView) -> Bool {
        bounds.lower.withView { key.compare($0) >= 0 } && (bounds.upper.isEmpty || bounds.upper.withView { key.compare($0) < 0 })
    }

    /// Reads each file to its end, which also checks it.
    func info() throws {
        try forEachFile { path, contents in
            while try contents.next() != nil {}
            let counts = contents.counts
            let numbers: [(key: String, label: String, count: Int)] = [
                ("size", "bytes", contents.scanner.size), ("partitions", "partitions", counts.partitions),
                ("rows", "rows", counts.rows),
                ("partitionDeletions", "partition deletions", counts.partitionDeletions),
                ("rangeDeletions", "range deletions", counts.rangeDeletions),
            ]
            let table = contents.table
            let parts: [(key: String, label: String, columns: [ColumnSchema])] = [
                ("partitionKey", "partition key", table.partitionKey), ("clustering", "clustering", table.clustering),
                ("columnTypes", "columns", table.columns.filter { !$0.isInKey }),
            ]
            let texts = [("format", "Cassandra \(contents.scanner.sstable.version)"), ("partitioner", contents.partitioner)]
            if isJSON {
                var members: [(String, JSON)] = ([("file", path)] + texts).map { ($0, .text($1)) }
                members += numbers.map { ($0.key, .count($0.count)) }
                members += parts.map { ($0.key, .object($0.columns.map { ($0.name, .text(Self.typeText($0))) })) }
                output.line(.object(members))
                return true
            }
            var lines: [[String]] = texts.map { [$0, $1] }
            lines += numbers.map { [$0.label, $0.count.grouped] }
            for part in parts where !part.columns.isEmpty {
                lines.append([part.label, part.columns.map { "\($0.name) \(Self.typeText($0))" }.joined(separator: ", ")])
            }
            output.line(path)
            for line in Text.table(lines, right: []) { output.line("  " + line) }
            return true
        }
    }

    private static func typeText(_ column: ColumnSchema) -> String {
        "\(column.type)" + (column.kind == .static ? " static" : column.isDescending ? " DESC" : "")
    }

    /// A file that cannot be read is reported, and makes the exit code 1.
    ///
    /// - Parameter body: returns whether the file is sound.
    private func forEachFile(_ body: (_ path: String, SSTableContents) throws -> Bool) throws {
        var isSound = true
        for sstable in sstables {
            do {
                if try !body(sstable.dataPath, try open(sstable)) { isSound = false }
            } catch {
                isSound = false
                let details = JSON.object([("kind", .text("damage")), ("message", .text("\(error)"))])
                if isJSON { output.line(.object([("file", .text(sstable.dataPath)), ("error", details)])) }
                output.flush()
                errors.note("tholos sstable: \(error)")
                if "\(error)".contains("is frozen") { errors.note("Put the table's CREATE TABLE into schema.cql beside the file.") }
            }
        }
        output.flush()
        if !isSound { throw ExitCode(1) }
    }

    /// Without a schema.cql, it tries which user-defined types must be frozen for the first entries to decode.
    private func open(_ sstable: SSTableDescriptor) throws -> SSTableContents {
        var declared = declaration(in: sstable.folder)
        let contents = try SSTableContents(sstable, declared: declared, fileSystem: fileSystem)
        let doubtful = contents.table.columns.filter { !$0.isInKey && $0.type.isUserDefined && !$0.type.isMultiCell }.prefix(6)
        guard declared.partitionKey.isEmpty, !doubtful.isEmpty else { return contents }
        for choice in 0..<1 << doubtful.count {
            declared.unfrozenColumns = Set(doubtful.enumerated().filter { choice >> $0.offset & 1 == 1 }.map(\.element.name))
            let probe = try SSTableContents(sstable, declared: declared, fileSystem: fileSystem)
            do {
                while probe.counts.rows < 1000, try probe.next() != nil {}
            } catch {
                continue
            }
            return try SSTableContents(sstable, declared: declared, fileSystem: fileSystem)
        }
        return contents
    }

    /// What the `CREATE TABLE` in a snapshot's schema.cql says, if there is one.
    private func declaration(in folder: String) -> SSTableContents.Declaration {
        var declared = SSTableContents.Declaration()
        let bytes = try? SmallFile(path: FilePath.join(folder, "schema.cql"), fileSystem: fileSystem).read(limit: 16 << 20)
        let text = String(decoding: bytes ?? [], as: UTF8.self)
        guard let schema = SnapshotSchema(text), case .createTable(let table)? = try? CQLParser.parse(schema.createTable).statement
        else { return declared }
        declared.partitionKey = table.primaryKeys.first?.partitionKey.map(\.name) ?? []
        declared.clustering = table.primaryKeys.first?.clusteringColumns.map(\.name) ?? []
        for column in table.columns {
            if case .named = column.type.form { declared.unfrozenColumns.insert(column.name.name) }
        }
        return declared
    }
}
