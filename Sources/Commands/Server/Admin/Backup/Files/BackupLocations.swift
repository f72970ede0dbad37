// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
internal import Environment
import Foundation
internal import S3
import Synchronization

/// The folders and S3 prefixes in which this node may read and write the files of backups: the setting `backup_locations`.
///
/// A request names only a place below one of them. The endpoint and the credentials for S3 are those of the node's own process,
/// so no request can lead the node to another host.
final class BackupLocations: Sendable {
    private let folders: [String]
    private let buckets: [(bucket: String, prefix: String)]
    private let fileSystem: any FileSystem
    /// A new connection costs a handshake, and perhaps a request for credentials.
    private let idle: Mutex<[S3Connection]> = Mutex([])

    init(_ setting: String?, fileSystem: any FileSystem) {
        let items = Self.items(in: setting ?? "")
        folders = items.filter(Self.isPlainPath)
        buckets = items.compactMap { try? S3Address($0) }.map { (bucket: $0.bucket, prefix: $0.prefix) }
        self.fileSystem = fileSystem
    }

    /// The first item of the setting that is neither an absolute path nor an address in S3.
    static func invalidItem(in setting: String) -> String? {
        items(in: setting).first { !isPlainPath($0) && (try? S3Address($0)) == nil }
    }

    private static func items(in setting: String) -> [String] {
        setting.split(separator: ",").map { $0.trimmingCharacters(in: .whitespaces) }
    }

    private static func isPlainPath(_ path: String) -> Bool {
        let parts = path.utf8.split(separator: UInt8(ascii: "/"))
        return path.utf8.first == UInt8(ascii: "/") && !path.utf8.contains(0) && !parts.contains { $0.elementsEqual("..".utf8) }
    }

    /// Makes the next connections read the credentials again, which may have been replaced.
    func forgetConnections() { idle.withLock { $0 = [] } }

    /// Runs `body` on a permitted location. It waits for the store, so call it on a thread that may.
    func withStore<Value>(at location: String, _ body: (DirectStore) async throws -> Value) async throws -> Value {
        guard let address = try S3Address(location) else {
            return try await body(DirectStore(.folder(permittedFolder(location), fileSystem)))
        }
        guard buckets.contains(where: { $0.bucket == address.bucket && address.prefix.utf8.starts(with: $0.prefix.utf8) }) else {
            throw Self.refusal(of: location)
        }
        let known: S3Connection? = idle.withLock { idle in
            guard let index = idle.firstIndex(where: { $0.bucket == address.bucket }) else { return nil }
            return idle.remove(at: index)
        }
        let connection = try known ?? S3Connection(bucket: address.bucket)
        let value = try await body(DirectStore(.bucket(connection, prefix: address.prefix)))
        idle.withLock { $0.append(connection) }
        return value
    }

    /// The path without symbolic links, of which one could lead out of the permitted folders.
    private func permittedFolder(_ path: String) throws -> String {
        let resolved = folders.compactMap { try? DirectStore.resolve($0) }
        // The text is checked first, so that the errors tell nothing about other folders.
        guard Self.isPlainPath(path), Self.isPath(path, within: folders + resolved) else { throw Self.refusal(of: path) }
        let real: String
        do { real = try DirectStore.resolve(path) } catch { throw DirectStore.folderFailure("\(error)") }
        guard Self.isPath(real, within: resolved) else { throw Self.refusal(of: path) }
        return real
    }

    private static func isPath(_ path: String, within roots: [String]) -> Bool {
        func parts(_ path: String) -> [[UInt8]] { path.utf8.split(separator: UInt8(ascii: "/")).map { Array($0) } }
        return roots.contains { parts(path).starts(with: parts($0)) }
    }

    private static func refusal(of location: String) -> AdminFailure {
        let advice = "add it or a folder above it there and restart the node, or leave out --direct"
        return AdminFailure(.failed, "\(AdminService.quoted(location)) is not within the setting backup_locations; \(advice)")
    }
}
