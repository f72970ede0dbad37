// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Environment
import Glibc
internal import ToolSupport

/// mongodump's files DATABASE/COLLECTION.bson and .metadata.json: all of them, one database's or one collection's.
struct DumpFolder: Dump {
    /// The files of one collection.
    private struct Files {
        var documents: String?
        var metadata: String?
    }

    private(set) var contents: DumpContents = DumpContents()
    private var paths: [CollectionName: String] = [:]
    private let environment: Environment

    /// Nil if the path has no such files.
    init?(_ path: String, _ environment: Environment) throws {
        self.environment = environment
        let found: [String: Files] = try Self.files(at: path, environment.fileSystem)
        guard !found.isEmpty else { return nil }
        for (stem, files) in found.sorted(by: { $0.key < $1.key }) {
            let name: CollectionName = Self.name(ofStem: stem)
            if DumpContents.holdsAccounts(name), let path = files.documents {
                let reader: DumpReader = try open(path)
                while let entries = try reader.next() { contents.accounts.entries += entries }
                try reader.finish(isTerminated: false)
            } else if name.collection == "oplog", files.metadata == nil, let path = files.documents {
                // An idle server writes entries that change nothing.
                let reader: DumpReader = try open(path)
                while !contents.hasOplog, let entries = try reader.next() {
                    contents.hasOplog = entries.contains { $0["op"] != "n" }
                }
            } else if !name.isInternal {
                try add(files, as: name)
            }
        }
    }

    func read(_ names: Set<CollectionName>, _ body: Visit) async throws {
        let sizes = names.compactMap { paths[$0] }.map { path -> Int in
            if case .file(let size)? = try? environment.fileSystem.kind(path) { size } else { 0 }
        }
        let total = Double(max(sizes.reduce(0, +), 1))
        var finished = 0
        for name in names.sorted() {
            guard let reader = try paths[name].map(open) else { continue }
            while let documents = try reader.next() {
                try await body(name, documents, Double(finished + reader.window.source.consumed) / total)
            }
            try reader.finish(isTerminated: false)
            finished += reader.window.source.consumed
        }
    }

    /// Whether a path has files of a dump, or cannot be examined.
    static func mayBe(at path: String, _ fileSystem: any FileSystem) -> Bool { (try? files(at: path, fileSystem))?.isEmpty != true }

    /// Keeps an import of files into one collection from merging a dump's collections, or silently losing their indexes.
    static func checkImport(
        of paths: [String],
        into collection: String,
        fileSystem: any FileSystem,
        output: ImportOutput
    ) throws(ImportError) {
        for path in paths {
            guard let found = try? files(at: path, fileSystem), found.values.contains(where: { $0.metadata != nil }) else {
                continue
            }
            guard found.values.count(where: { $0.documents != nil }) <= 1 else {
                throw .usage("\(path) is a dump of several collections; leave out \(collection) to restore each under its name")
            }
            for definition in (try? DumpFolder(path, .system()))?.contents.definitions ?? [] {
                let lost: [String] =
                    definition.indexes.map { "the index \($0["name"]?.asString ?? "")" }
                    + definition.options.map { "the option \($0.name)" }
                if lost.isEmpty { continue }
                output.line(
                    "warning: \(path): only documents are loaded, without \(lost.joined(separator: ", ")); "
                        + "leave out \(collection) to restore all of \(definition.name)"
                )
            }
        }
    }

    private func open(_ path: String) throws(ImportError) -> DumpReader {
        try DumpReader(try DumpReader.bytes(at: path, environment).open(environment, false))
    }

    private mutating func add(_ files: Files, as name: CollectionName) throws(ImportError) {
        var definition: CollectionDefinition = CollectionDefinition(name, options: [:], indexes: [])
        if let path = files.metadata {
            let window: InputWindow = try open(path).window
            guard try !window.has(4 * Document.sizeMax) else { throw .usage("\(path) is too large for a collection's metadata") }
            definition = try DumpContents.definition(of: name, metadata: window.bytes.array, path: path)
        } else {
            contents.warnings.append("\(files.documents ?? "") has no .metadata.json, so \(name) gets no options and no indexes")
        }
        guard files.documents != nil || definition.isView || definition.isTimeSeries else {
            return contents.incomplete.append(definition.name)
        }
        guard paths[definition.name] == nil else { throw .usage("the dump has \(definition.name) twice") }
        paths[definition.name] = files.documents
        contents.definitions.append(definition)
    }

    /// By their paths without the endings.
    private static func files(at path: String, _ fileSystem: any FileSystem) throws -> [String: Files] {
        func entries(_ folder: String) throws -> [String] {
            guard try fileSystem.kind(folder) == .directory else { return [folder] }
            return try fileSystem.list(folder).filter { !$0.hasPrefix("._") }.map { FilePath.join(folder, $0) }
        }
        var paths: [String] = try entries(path).flatMap(entries)
        if paths == [path] {
            guard let stem = stem(of: path, ending: ".bson") else { return [:] }
            paths += try [stem + ".metadata.json", stem + ".metadata.json.gz"].filter { try fileSystem.kind($0) != nil }
        }
        var found: [String: Files] = [:]
        for path in paths {
            for (ending, slot) in [(".bson", \Files.documents), (".metadata.json", \Files.metadata)] {
                guard let stem = stem(of: path, ending: ending) else { continue }
                if let other = found[stem]?[keyPath: slot] {
                    throw ImportError.usage("\(other) and \(path) are for one collection; remove one")
                }
                found[stem, default: Files()][keyPath: slot] = path
            }
        }
        return found
    }

    private static func stem(of path: String, ending: String) -> String? {
        [ending, ending + ".gz"].first(where: path.hasSuffix).map { String(path.dropLast($0.count)) }
    }

    /// The folder names the database. The name of a file is escaped as in a URL's query.
    private static func name(ofStem stem: String) -> CollectionName {
        var folder: String = FilePath.parent(of: stem) ?? "."
        if [".", ".."].contains(FilePath.name(of: folder)), let resolved = realpath(folder, nil) {
            folder = String(cString: resolved)
            free(resolved)
        }
        return CollectionName(FilePath.name(of: folder), FilePath.name(of: stem).percentDecoded)
    }
}
