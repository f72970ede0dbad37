// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import CMongoDriver
internal import Client
internal import ClientOptions
internal import Environment
internal import TLS
internal import ToolSupport

/// The connection to the MongoDB that is copied.
final class SourceClient: DocumentEndpoint, @unchecked Sendable {  // `handle` is used on `thread` only.
    /// The hosts, without the login and the options.
    let place: String
    /// The database that the address names; nil for the whole server.
    let database: String?
    private var handle: OpaquePointer?
    private let authority: LibraryAuthority
    private let thread: ThreadExecutor

    init(address: String, password: String?) throws(ImportError) {
        let parts: [Substring] = address.split(separator: "/", maxSplits: 3, omittingEmptySubsequences: false)
        // Otherwise a part of the password could be taken for a host, and appear in messages.
        guard parts.count >= 3, parts[2].count(where: { $0 == "@" }) <= 1, !parts.dropFirst(3).joined().contains("@") else {
            throw .usage("--from: expected mongodb://USER:PASSWORD@HOST:PORT; write / in a login as %2F, and any other @ as %40")
        }
        guard password == nil || parts[2].contains("@") else { throw .usage("--from-password-file needs a user in --from") }
        if let reason = tholos_mongo_load() {
            throw .failure(
                "--from needs libmongoc 1.21 or later (Debian: libmongoc-1.0-0 or libmongoc2-2): \(String(cString: reason))"
            )
        }
        var reason: UnsafePointer<CChar>?
        let authority = Self.authority(of: address)
        guard let opened = authority.apply(to: { tholos_mongo_open(address, password, &reason) }) else {
            throw .usage("--from: \(reason.map { String(cString: $0) } ?? "")")
        }
        let named: String? = tholos_mongo_database(opened).map { String(cString: $0) }
        place = String((parts[2].split(separator: "@").last ?? "").prefix { $0 != "?" })
        database = named == "admin" || named == "" ? nil : named
        handle = opened
        self.authority = authority
        thread = ThreadExecutor(name: "source")
    }

    private static func authority(of address: String) -> LibraryAuthority {
        let path: String? = tholos_mongo_authority(address).map { String(cString: $0) }
        let authority = LibraryAuthority("tlsCAFile in --from", path, fileSystem: POSIXFileSystem())
        SecurityArguments.warn(authority.revocationProblems(now: SystemClock().secondsSinceEpoch()).map(\.description))
        return authority
    }

    func run(_ request: CommandRequest) async throws(ClientError) -> Document {
        try await onThread { Result { () throws(ClientError) in try self.send(request.body) } }.get()
    }

    /// Makes the next command look for the primary again.
    func reset() async { await onThread { if let handle = self.handle { tholos_mongo_reset(handle) } } }

    func close() async { await onThread { if let handle = self.handle.take() { tholos_mongo_close(handle) } } }

    private func onThread<Output: Sendable>(_ job: @escaping @Sendable () -> Output) async -> Output {
        await withCheckedContinuation { continuation in thread.execute { continuation.resume(returning: job()) } }
    }

    private func send(_ body: Document) throws(ClientError) -> Document {
        guard let handle else { throw ClientError(.closed, "the connection is closed") }
        let command: [UInt8] = body.removing(["$db"]).array
        let result: tholos_mongo_result = authority.apply {
            tholos_mongo_run(handle, body["$db"]?.asString ?? "admin", command, command.count)
        }
        guard let reply = result.reply else {
            let advice: String = result.is_login_failure ? " Check the user, the password and authSource." : ""
            throw ClientError(.connection, String(cString: result.error) + advice)
        }
        let bytes = ByteView(UnsafeRawBufferPointer(start: reply, count: result.size))
        do {
            return try Document(validating: bytes)
        } catch {
            if let mended = UnreadableDocument.replacingAll(in: bytes)?.withView({ try? Document(validating: $0) }) {
                return mended
            }
            throw ClientError(.protocolViolation, "\(error.message); correct that document, or --exclude its collection")
        }
    }
}
