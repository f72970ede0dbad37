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
    /// The objects that have been listed, by their addresses.
    private var objects: [String: S3Connection.Object] = [:]

    init(environment: Environment, interruption: Interruption) {
        self.environment = environment
        self.interruption = interruption
    }

    static func isInS3(_ path: String) -> Bool { path.lowercased().hasPrefix("s3://") }

    /// Nil if there is nothing.
    func kind(_ path: String) throws(ImportError) -> Kind? {
        try explained {
            guard let address = try S3Address(path) else {
                return try environment.fileSystem.kind(path).map { $0 == .directory ? .folder : .file }
            }
            let isKey = !address.prefix.isEmpty && !path.hasSuffix("/")
            if isKey, objects[path] == nil {
                objects[path] = try bucket(address).connection.object(String(address.prefix.dropLast()))
            }
            // Hadoop marks a folder with an empty object of its name.
            if objects[path]?.size ?? 0 > 0 { return .file }
            return try !entries(of: path).isEmpty ? .folder : objects[path] == nil ? nil : .file
        }
    }

    /// What stands directly in a folder, in the order of the names.
    ///
    /// - Parameter isWanted: says which names to keep.
    func entries(of folder: String, isWanted: (String) -> Bool = { _ in true }) throws(ImportError) -> [(name: String, kind: Kind)]
    {
        try explained {
            guard let address = try S3Address(folder) else {
                return try environment.fileSystem.list(folder.isEmpty ? "." : folder).filter(isWanted).map {
                    ($0, try kind(Self.join(folder, $0)) ?? .file)
                }
            }
            let listed = try bucket(address).connection.list(address.prefix)
            func name(_ key: String) -> String { String(decoding: key.utf8.dropFirst(address.prefix.utf8.count), as: UTF8.self) }
            var kinds: [String: Kind] = [:]
            for object in listed.objects {
                objects[Self.join(folder, name(object.key))] = object
                kinds[name(object.key)] = .file
            }
            for prefix in listed.prefixes { kinds[String(name(prefix).dropLast())] = .folder }
            return kinds.filter { !$0.key.isEmpty && isWanted($0.key) }.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
        }
    }

    func bytes(_ path: String) throws(ImportError) -> InputBytes {
        guard Self.isInS3(path) else { return try InputBytes(path: path, environment: environment, interruption: interruption) }
        return try explained {
            guard let address = try S3Address(path), let object = objects[path] else {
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
        var found: [String: Kind] = [:]
        func visit(_ folder: String, _ parts: ArraySlice<String>, depth: Int) throws(ImportError) {
            guard let part = parts.first else { return }
            try Self.check(depth: depth, of: folder)
            if part == "**" { try visit(folder, parts.dropFirst(), depth: depth) }
            for (name, kind) in try entries(of: folder, isWanted: { isWanted($0) && fnmatch(part, $0, 0) == 0 }) {
                let path = Self.join(folder, name)
                if parts.count == 1 {
                    if kind == .file || !rest.contains("**") { found[path] = kind }
                } else if kind == .folder {
                    try visit(path, part == "**" ? parts : parts.dropFirst(), depth: depth + 1)
                }
            }
        }
        let start = root.isEmpty ? .folder : try kind(root)
        if start == .folder { try visit(root, rest[...], depth: 0) }
        return found.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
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
