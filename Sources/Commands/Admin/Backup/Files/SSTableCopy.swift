// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
import Model

/// Copies the SSTables of one table that a pool lacks, replica by replica, until all tokens are saved.
///
/// A token's files all come from one list, since a tombstone may be in one file and the row that it hides in another.
final class SSTableCopy {
    /// Gets the share of the table that is saved.
    typealias Progress = (_ share: Double) async throws -> Void

    private static let attemptsMax: Int = 4
    private static let requestsMax: Int = 4

    private(set) var files: [SavedSSTable] = []
    private(set) var rows: Int = 0
    private(set) var lacksReplicas: Bool = false

    private let table: TableSchema
    private let acceptsMajority: Bool
    private let pool: SSTablePool
    private let client: AdminClient
    private var missing: [TokenRange] = [.all]

    init(_ table: TableSchema, acceptsMajority: Bool, to pool: SSTablePool, _ client: AdminClient) {
        self.table = table
        self.acceptsMajority = acceptsMajority
        self.pool = pool
        self.client = client
    }

    func run(_ progress: Progress) async throws {
        var attempt = 1
        while !missing.isEmpty {
            try await progress(1 - Self.share(of: missing))
            do {
                try await copyNextReplica(progress)
                attempt = 1
            } catch AdminError.refused(let failure) where failure.kind == .unavailable && attempt < Self.attemptsMax {
                // tidy: sleep: the cluster needs a moment to notice that a node is down
                try await Task.sleep(for: .seconds(attempt))
                attempt += 1
            }
        }
    }

    private static func share(of ranges: [TokenRange]) -> Double {
        ranges.map { Double($0.last.biased - $0.first.biased) }.reduce(0, +) / 0x1p64
    }

    private func copyNextReplica(_ progress: Progress) async throws {
        let before = 1 - Self.share(of: missing)
        let list = try await requestList { try await progress(before) }
        let ranges = list.ranges.map { TokenRange(values: $0) }
        let session: AdminClient.Arguments = ["host": .text(list.host), "session": .text(list.session)]
        let reminder = Task { [client] in
            // tidy: sleep: an upload may take longer than the minute for which the replica keeps an idle session
            while (try? await Task.sleep(for: .seconds(15))) != nil {
                _ = try? await client.call(AdminRequest(command: "backuppiece", arguments: session))
            }
        }
        defer { reminder.cancel() }
        let found = try list.files.map { try pool.find($0) }
        let total = zip(list.files, found).filter { $0.1 == nil }.map { $0.0.size }.reduce(1, +)
        let shareOfByte = Self.share(of: ranges) / Double(total)
        var saved = found.compactMap { $0 }
        var copiedSize = 0
        for index in found.indices where found[index] == nil {
            let file = try await copy(index, of: list, session) { count in
                copiedSize += count
                try await progress(before + shareOfByte * Double(copiedSize))
            }
            saved.append(file)
        }
        _ = try? await client.call(AdminRequest(command: "backuppiece", arguments: session.merging(["end": .flag(true)]) { $1 }))
        files += saved
        rows += list.files.map(\.rows).reduce(0, +)
        lacksReplicas = lacksReplicas || list.lacksReplicas
        missing = TokenRange.subtract(missing, ranges)
    }

    /// The repair before the answer can take hours, in which the caller has to save the history.
    private func requestList(eachSecond: () async throws -> Void) async throws -> BackupFiles {
        let arguments: AdminClient.Arguments = [
            "table": .base64(.encoded(table.encode)), "ranges": .texts(missing.map { "\($0.first)..\($0.last)" }),
            "majority": .flag(acceptsMajority),
        ]
        let (seconds, clock) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
        let request = Task<BackupFiles, any Error> { [client] in
            defer { clock.finish() }
            return try await client.call("backupfiles", arguments)
        }
        let timer = Task {
            // tidy: sleep: a command-line tool is outside of the simulator
            while (try? await Task.sleep(for: .seconds(1))) != nil { clock.yield() }
        }
        defer { timer.cancel() }
        for await _ in seconds { try await eachSecond() }
        return try await request.value
    }

    private func copy(
        _ index: Int,
        of list: BackupFiles,
        _ session: AdminClient.Arguments,
        afterPiece: (_ size: Int) async throws -> Void
    ) async throws -> SavedSSTable {
        let file = list.files[index]
        var offsets = stride(from: 0, to: file.size, by: SavedSSTable.pieceSize).makeIterator()
        var requests: [Task<[UInt8], any Error>] = []
        let saved = try await pool.add(file) {
            while requests.count < Self.requestsMax, let offset = offsets.next() {
                let numbers = ["file": index, "offset": offset, "count": min(SavedSSTable.pieceSize, file.size - offset)]
                requests.append(requestPiece(session.merging(numbers.mapValues { AdminRequest.Value.text(String($0)) }) { $1 }))
            }
            guard !requests.isEmpty else { return nil }
            let piece = try await requests.removeFirst().value
            try await afterPiece(piece.count)
            return piece
        }
        if let saved { return saved }
        let text = "an SSTable of \(table.title) is damaged on the node \(list.address), or on its way"
        throw AdminFailure(.failed, "\(text); run 'tholos admin scrub' there")
    }

    private func requestPiece(_ arguments: AdminClient.Arguments) -> Task<[UInt8], any Error> {
        Task { [client] in try await client.call(AdminRequest(command: "backuppiece", arguments: arguments)) }
    }
}
