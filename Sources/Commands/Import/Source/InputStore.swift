// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
import Glibc
internal import S3
internal import ToolSupport

/// Lists and opens the inputs of an import, which are local paths or `s3://` addresses.
final class InputStore {
    enum Kind { case file, folder }

    static let folderDepthMax: Int = 16

    private let environment: Environment
    private let interruption: Interruption
    private var buckets: [String: S3Bucket] = [:]
    /// The objects that have been listed, by the bytes of their addresses: equal strings may be different keys.
    private var objects: [[UInt8]: S3Connection.Object] = [:]
    /// The subfolders of the folders in S3 that have been listed.
    private var subfolders: [String: Set<String>] = [:]
    /// The listed objects that have content, although their keys are those of folders.
    private(set) var namelessObjects: Set<String> = []

    init(environment: Environment, interruption: Interruption) {
        self.environment = environment
        self.interruption = interruption
    }

    static func isInS3(_ path: String) -> Bool { path.lowercased().hasPrefix("s3://") }

    /// Nil if there is nothing.
    func kind(_ path: String) throws(ImportError) -> Kind? {
        try explained {
            guard let address = try S3Address(path, allowsEmptyParts: true) else {
                return try environment.fileSystem.kind(path).map { $0 == .directory ? .folder : .file }
            }
            let isKey = !address.prefix.isEmpty && !path.hasSuffix("/")
            if isKey, objects[Array(path.utf8)] == nil {
                objects[Array(path.utf8)] = try bucket(address).connection.object(String(address.prefix.dropLast()))
            }
            // Hadoop marks a folder with an empty object of its name.
            if objects[Array(path.utf8)]?.size ?? 0 > 0 { return .file }
            return try !entries(of: path).isEmpty ? .folder : objects[Array(path.utf8)] == nil ? nil : .file
        }
    }

    /// What stands directly in a folder, in the order of the names.
    ///
    /// - Parameter isWanted: says which names to keep.
    func entries(of folder: String, isWanted: (String) -> Bool = { _ in true }) throws(ImportError) -> [(name: String, kind: Kind)]
    {
        try explained {
            guard let address = try S3Address(folder, allowsEmptyParts: true) else {
                return try environment.fileSystem.list(folder.isEmpty ? "." : folder).filter(isWanted).map {
                    ($0, try kind(Self.join(folder, $0)) ?? .file)
                }
            }
            let listed = try bucket(address).connection.list(address.prefix)
            func name(_ key: String) -> String { String(decoding: key.utf8.dropFirst(address.prefix.utf8.count), as: UTF8.self) }
            // The empty name between two slashes is listed as a slash, so that `join` keeps it.
            let folders = listed.prefixes.map(name).map { $0 == "/" ? $0 : String($0.unicodeScalars.dropLast()) }
            let folderNames = Set(folders)
            subfolders[Self.join(folder, "")] = folderNames
            var found: [(name: String, kind: Kind)] = folders.map { ($0, .folder) }
            for object in listed.objects {
                let name = name(object.key)
                let path = Self.join(folder, name)
                let isFolderMarker = object.size == 0 && (name.isEmpty || folderNames.contains(name))
                guard !isFolderMarker else { continue }
                if name.isEmpty {
                    namelessObjects.insert(path)
                } else {
                    objects[Array(path.utf8)] = object
                    found.append((name, .file))
                }
            }
            return found.filter { isWanted($0.name) }.sorted { $0.name < $1.name }
        }
    }

    /// The names of the files in a folder that may be outside the input; nil if it is missing or may not be listed.
    func names(in folder: String) throws(ImportError) -> [String]? {
        try explained {
            guard let address = try S3Address(folder, allowsEmptyParts: true) else {
                return try? environment.fileSystem.list(folder)
            }
            let name = FilePath.name(of: folder)
            guard subfolders[String(folder.dropLast(name.count))]?.contains(name) != false else { return nil }
            do {
                let keys = try bucket(address).connection.list(address.prefix).objects.map(\.key)
                return keys.isEmpty ? nil : keys.map { FilePath.name(of: $0) }
            } catch let error as S3Error where error.code == "AccessDenied" {
                return nil
            }
        }
    }

    /// The absolute path without links, if it is that of a local file.
    static func resolved(_ path: String) -> String {
        guard !isInS3(path), let resolved = realpath(path, nil) else { return path }
        defer { free(resolved) }
        return String(cString: resolved)
    }

    func bytes(_ path: String) throws(ImportError) -> InputBytes {
        guard Self.isInS3(path) else { return try InputBytes(path: path, environment: environment, interruption: interruption) }
        return try explained {
            guard let address = try S3Address(path, allowsEmptyParts: true), let object = objects[Array(path.utf8)] else {
                throw ImportError.usage("\(path) does not exist")
            }
            let bucket = try bucket(address)
            let identity = FileIdentity(
                path: path,
                size: object.size,
                checksum: Array(object.tag.utf8).withView { Checksum.xxh3($0) }
            )
            return InputBytes(identity: identity) { _, _ in S3ByteSource(object, named: path, in: bucket) }
        }
    }

    // MARK: Patterns

    static func isPattern(_ path: some StringProtocol) -> Bool { path.contains(where: "*?[".contains) }

    /// What a pattern of the shell matches, in order. `**` stands for any number of folders, and then only files match.
    func matches(of pattern: String, isWanted: (String) -> Bool) throws(ImportError) -> [(path: String, kind: Kind)] {
        let parts = pattern.split(separator: "/", omittingEmptySubsequences: false)
        let fixed = parts.prefix { !Self.isPattern($0) }
        let root = fixed.map { $0 + "/" }.joined()
        let rest = parts.dropFirst(fixed.count).filter { !$0.isEmpty }.map(String.init) + (parts.last == "**" ? ["*"] : [])
        var found: [(path: String, kind: Kind)] = []
        var seen: [Kind: Set<[UInt8]>] = [:]
        func visit(_ folder: String, _ parts: ArraySlice<String>, depth: Int) throws(ImportError) {
            guard let part = parts.first else { return }
            try Self.check(depth: depth, of: folder)
            if part == "**" { try visit(folder, parts.dropFirst(), depth: depth) }
            for (name, kind) in try entries(of: folder, isWanted: { isWanted($0) && fnmatch(part, $0, 0) == 0 }) {
                let path = Self.join(folder, name)
                if parts.count == 1 {
                    guard kind == .file || !rest.contains("**") else { continue }
                    if seen[kind, default: []].insert(Array(path.utf8)).inserted { found.append((path, kind)) }
                } else if kind == .folder {
                    try visit(path, part == "**" ? parts : parts.dropFirst(), depth: depth + 1)
                }
            }
        }
        let start = root.isEmpty ? .folder : try kind(root)
        if start == .folder { try visit(root, rest[...], depth: 0) }
        return found.sorted { $0.path < $1.path }
    }

    static func check(depth: Int, of folder: String) throws(ImportError) {
        guard depth > folderDepthMax else { return }
        throw .usage("\(folder) is more than \(folderDepthMax) folders deep, perhaps through a link; name the files instead")
    }

    static func join(_ folder: String, _ name: String) -> String {
        folder.isEmpty || folder.hasSuffix("/") ? folder + name : folder + "/" + name
    }

    private func bucket(_ address: S3Address) throws -> S3Bucket {
        let bucket = try buckets[address.bucket] ?? S3Bucket(try S3Connection(bucket: address.bucket))
        buckets[address.bucket] = bucket
        return bucket
    }

    private func explained<Result>(_ body: () throws -> Result) throws(ImportError) -> Result {
        do {
            return try body()
        } catch let error as S3Error {
            throw .failure(error.description)
        } catch {
            throw error as? ImportError ?? .usage("\(error)")
        }
    }
}
