// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import TextFormat

/// Turns the paths of an import into its files: lists folders and zip archives, decompresses, and unwraps reject files.
struct InputFinder {
    private let job: ImportJob
    /// The table that the files go into, if it exists: its column names identify a header row.
    private let table: ImportTable?

    private static let dataEndings: Set<Substring> = ["csv", "tsv", "tab", "psv", "json", "ndjson", "jsonl", "bson"]
    private static let folderDepthMax: Int = 16
    private static let packingDepthMax: Int = 3

    init(_ job: ImportJob, table: ImportTable?) {
        self.job = job
        self.table = table
    }

    /// Returns the files in order, and reports what was detected in them.
    func files() throws(ImportError) -> [InputFile] {
        guard job.options.files.count(where: { $0 == "-" }) <= 1 else { throw .usage("standard input (-) can be read only once") }
        var files: [InputFile] = []
        for path in job.options.files {
            guard path != "-", try isFolder(path) else {
                files += try open(path, isListed: false)
                continue
            }
            let names = try list(path, below: "", depth: 0)
            var found: [InputFile] = []
            for index in select(names, in: path) { found += try open(FilePath.join(path, names[index]), isListed: true) }
            guard !found.isEmpty else { throw .usage("\(path) has no files to import") }
            say("\(path): \(found.count.grouped) \(found.count == 1 ? "file" : "files"), read in the order of their names")
            files += found
        }
        report(files)
        return files
    }

    /// Prints each note once, however many files share it.
    private func report(_ files: [InputFile]) {
        var counts: [String: Int] = [:]
        for note in files.flatMap(\.notes) { counts[note, default: 0] += 1 }
        for file in files {
            for note in file.notes {
                guard let count = counts.removeValue(forKey: note) else { continue }
                say("\(file.path)\(count > 1 ? " and \((count - 1).grouped) more" : ""): \(note)")
            }
        }
    }

    private func say(_ text: String) { job.output.line(TerminalText.escaped(text)) }

    // MARK: Folders

    private func isFolder(_ path: String) throws(ImportError) -> Bool {
        do throws(FileError) { return try job.environment.fileSystem.kind(path) == .directory } catch { throw .usage("\(error)") }
    }

    /// The files in a folder and its subfolders, relative to `root`.
    private func list(_ root: String, below prefix: String, depth: Int) throws(ImportError) -> [String] {
        let folder = prefix.isEmpty ? root : FilePath.join(root, prefix)
        guard depth <= Self.folderDepthMax else {
            throw .usage(
                "\(folder) is more than \(Self.folderDepthMax) folders deep, perhaps through a link; name the files instead"
            )
        }
        let names: [String]
        do throws(FileError) { names = try job.environment.fileSystem.list(folder) } catch { throw .usage("\(error)") }
        var found: [String] = []
        for name in names where !Self.isHidden(name) && !isOwn(name) {
            let path = prefix + name
            found += try isFolder(FilePath.join(root, path)) ? try list(root, below: path + "/", depth: depth + 1) : [path]
        }
        return found
    }

    /// Whether a path is that of a hidden file, or of the markers that macOS and Hadoop leave beside data.
    static func isHidden(_ path: String) -> Bool {
        path.split(separator: "/").contains {
            ($0.hasPrefix(".") && $0 != "." && $0 != "..") || $0 == "__MACOSX" || $0 == "_SUCCESS"
        }
    }

    /// Whether an import writes this file itself; a resumed run must list the same files as the first.
    private func isOwn(_ name: String) -> Bool {
        let stem = name.hasSuffix(".new") ? name.dropLast(4) : name.hasSuffix(".lock") ? name.dropLast(5) : name[...]
        let isDefault = [".rejects.csv", ".rejects.2.csv", ".import-state"].contains {
            stem.hasSuffix($0) && stem.dropLast($0.count).contains(".")
        }
        return isDefault || [job.options.rejects, job.options.state].contains { FilePath.name(of: $0) == stem }
    }

    /// The indices of the names to import: those with the ending of a data file, or all if there are none.
    private func select(_ names: [String], in container: String) -> [Int] {
        let hasDump = names.contains { InputFile.ending(of: $0) == "bson" }
        var chosen = names.indices.filter { index in
            let ending = InputFile.ending(of: names[index])
            // mongodump writes each collection's options as JSON beside it.
            return hasDump ? ending == "bson" : Self.dataEndings.contains(ending) || names[index].lowercased().hasSuffix(".zip")
        }
        if chosen.isEmpty { chosen = Array(names.indices) }
        let others = Set(names.indices).subtracting(chosen).sorted().map { names[$0] }
        if !others.isEmpty {
            let more = others.count > 5 ? " and \((others.count - 5).grouped) more" : ""
            say("\(container): skipped, not named like the data files: \(others.prefix(5).joined(separator: ", "))\(more)")
        }
        return chosen
    }

    // MARK: Files

    /// - Parameter isListed: whether the file was found in a folder, where an empty one is no error.
    private func open(_ path: String, isListed: Bool) throws(ImportError) -> [InputFile] {
        let bytes = try InputBytes(path: path, environment: job.environment, interruption: job.interruption)
        guard let identity = bytes.identity, Packing(head: try bytes.head(job.environment)) == .zip else {
            return try open(bytes, isListed: isListed)
        }
        let entries = try ArchiveSource.entries(of: try bytes.open(job.environment, true))
        var files: [InputFile] = []
        for index in select(entries.map(\.name), in: path).sorted(by: { entries[$0].name < entries[$1].name }) {
            var entry = bytes.converted { (source) throws(ImportError) in try ArchiveSource(source, packing: .zip, entry: index) }
            entry.path = TerminalText.escaped("\(path)/\(entries[index].name)")
            entry.identity = FileIdentity(path: entry.path, size: entries[index].size, checksum: identity.checksum)
            files += try open(entry, isListed: true)
        }
        guard !files.isEmpty || isListed else { throw .usage("\(path) has no files to import") }
        return files
    }

    private func open(_ packed: InputBytes, isListed: Bool) throws(ImportError) -> [InputFile] {
        var bytes = packed
        var head = try bytes.head(job.environment)
        for _ in 0..<Self.packingDepthMax {
            guard let packing = Packing(head: head) else { break }
            bytes = bytes.converted(by: packing.unpacking)
            head = try bytes.head(job.environment)
        }
        if let advice = Packing.unsupported(head: head) { throw .usage("\(bytes.path) is \(advice)") }
        if head.isEmpty, isListed { return [] }
        // A table with these columns is meant to hold a reject file as it is.
        let holdsRejects = table?.columns.count { $0.name == "reason" || $0.name == "record" } == 2
        if !holdsRejects, let files = try RejectSource.files(in: bytes, head: head, job: job) { return files }
        return [try InputFile(bytes, head: head, table: table, job: job)]
    }
}

extension ImportJob {
    /// The files of the import, in order.
    func openFiles() async throws(ImportError) -> [InputFile] {
        try InputFinder(self, table: try await attempting { try await target?.table(options.table) }).files()
    }
}
