// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
import BackupData
import Environment
import Model

/// Copies the SSTables of one table that a pool lacks, until all tokens are saved.
///
/// The command fetches them replica by replica. With `--direct`, all chosen replicas upload theirs at once.
/// A token's files all come from one list, since a tombstone may be in one file and the row that it hides in another.
final class SSTableCopy: Sendable {
    struct Copied: Sendable {
        var files: [SavedSSTable] = []
        var rows: Int = 0
        var lacksReplicas: Bool = false
    }

    private static let attemptsMax: Int = 4
    private static let requestsMax: Int = 4

    private let table: TableSchema
    private let acceptsMajority: Bool
    private let pool: SSTablePool
    private let direct: DirectAccess?
    private let client: AdminClient
    private let copied: Collected<Copied> = Collected(Copied())
    /// The share of the table that each list has saved so far, by session.
    private let shares: Collected<[String: Double]> = Collected([:])

    init(_ table: TableSchema, acceptsMajority: Bool, to pool: SSTablePool, direct: DirectAccess?, _ client: AdminClient) {
        self.table = table
        self.acceptsMajority = acceptsMajority
        self.pool = pool
        self.direct = direct
        self.client = client
    }

    /// A repair or an upload can take hours, in which the caller has to save the history.
    ///
    /// - Parameter tick: is called several times a second, with the share of the table that is saved.
    func run(tick: (_ share: Double) async throws -> Void) async throws -> Copied {
        try await tick(0)
        let (ticks, clock) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
        let work = Task<Void, any Error> { [self] in
            defer { clock.finish() }
            try await copyAll()
        }
        let timer = Task {
            // tidy: sleep: a command-line tool is outside of the simulator
            while (try? await Task.sleep(for: .milliseconds(200))) != nil { clock.yield() }
        }
        defer { timer.cancel() }
        do {
            for await _ in ticks { try await tick(shares.value.values.reduce(0, +)) }
        } catch {
            // The next table must have the pool's scratch file to itself.
            work.cancel()
            _ = await work.result
            throw error
        }
        try await work.value
        var all = copied.value
        all.files.sort { $0.name < $1.name }
        return all
    }

    private var arguments: AdminClient.Arguments { ["table": .base64(.encoded(table.encode)), "majority": .flag(acceptsMajority)] }

    private func copyAll() async throws {
        guard direct != nil else { return try await copy([.all], widthMax: 1) }
        let plan: BackupShares = try await client.call("backupshares", arguments)
        let widthMax = max(DirectNodes.transfersMax / max(plan.shares.count, 1), 1)
        try await Self.forEach(plan.shares, width: DirectNodes.transfersMax) { [self] share in
            try await copy(share.map { TokenRange(values: $0) }, widthMax: widthMax)
        }
    }

    /// Runs `body` for `width` items at a time, until one fails.
    private static func forEach<Item: Sendable>(
        _ items: [Item],
        width: Int,
        _ body: @escaping @Sendable (Item) async throws -> Void
    ) async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            for (index, item) in items.enumerated() {
                if index >= width { _ = try await group.next() }
                try Task.checkCancellation()
                group.addTask { try await body(item) }
            }
            while try await group.next() != nil {}
        }
    }

    private func copy(_ tokens: [TokenRange], widthMax: Int) async throws {
        var missing = tokens
        var attempt = 1
        while !missing.isEmpty {
            do {
                missing = TokenRange.subtract(missing, try await copyNextReplica(of: missing, widthMax: widthMax))
                attempt = 1
            } catch AdminError.refused(let failure) where failure.kind == .unavailable && attempt < Self.attemptsMax {
                // tidy: sleep: the cluster needs a moment to notice that a node is down
                try await Task.sleep(for: .seconds(attempt))
                attempt += 1
            }
        }
    }

    /// Returns the tokens that it has saved.
    private func copyNextReplica(of missing: [TokenRange], widthMax: Int) async throws -> [TokenRange] {
        let wanted: AdminClient.Arguments = ["ranges": .texts(missing.map { "\($0.first)..\($0.last)" })]
        let list: BackupFiles = try await client.cancellableCall("backupfiles", arguments.merging(wanted) { $1 })
        let ranges = list.ranges.map { TokenRange(values: $0) }
        let reminder = Task { [client] in
            // tidy: sleep: an upload may take longer than the minute for which the replica keeps an idle session
            while (try? await Task.sleep(for: .seconds(15))) != nil {
                _ = try? await client.call(AdminRequest(command: "backuppiece", arguments: list.arguments))
            }
        }
        defer { reminder.cancel() }
        let files: [SavedSSTable]
        do { files = try await copyFiles(of: list, share: ranges.fraction, widthMax: widthMax) } catch {
            shares.change { $0[list.session] = nil }
            throw error
        }
        let end = list.arguments.merging(["end": .flag(true)]) { $1 }
        _ = try? await client.call(AdminRequest(command: "backuppiece", arguments: end))
        shares.change { $0[list.session] = ranges.fraction }
        copied.change { copied in
            copied.files += files
            copied.rows += list.files.map(\.rows).reduce(0, +)
            copied.lacksReplicas = copied.lacksReplicas || list.lacksReplicas
        }
        return ranges
    }

    private func copyFiles(of list: BackupFiles, share: Double, widthMax: Int) async throws -> [SavedSSTable] {
        let found: [SavedSSTable?] = try list.files.map { try pool.find($0) }
        let lacking = found.indices.filter { found[$0] == nil }
        let shareOfByte = share / Double(lacking.reduce(1) { $0 + list.files[$1].size })
        let advance = { @Sendable [shares] (count: Int) in
            shares.change { $0[list.session, default: 0] += shareOfByte * Double(count) }
        }
        let saved = Collected<[SavedSSTable]>(found.compactMap { $0 })
        let width = min(direct?.nodes.first { $0.host == list.host }?.concurrency ?? 1, widthMax)
        try await Self.forEach(lacking, width: max(width, 1)) { [self] index in
            let file: SavedSSTable
            if let direct {
                file = try await upload(index, of: list, direct)
                advance(file.bytes)
            } else {
                file = try await fetch(index, of: list, afterPiece: advance)
            }
            saved.change { $0.append(file) }
        }
        return saved.value
    }

    private func upload(_ index: Int, of list: BackupFiles, _ direct: DirectAccess) async throws -> SavedSSTable {
        let own: AdminClient.Arguments = [
            "location": .text(direct.location), "marker": .text(direct.file ?? ""), "file": .text(String(index)),
            "identity": .text(list.files[index].identity),
        ]
        let uploaded: UploadedSSTable = try await client.cancellableCall("backupupload", list.arguments.merging(own) { $1 })
        return try pool.accept(list.files[index], as: uploaded.name, from: list.address)
    }

    private func fetch(_ index: Int, of list: BackupFiles, afterPiece: (_ size: Int) -> Void) async throws -> SavedSSTable {
        let file = list.files[index]
        var requests: [Int: Task<[UInt8], any Error>] = [:]
        let saved = try await pool.add(file) { offset in
            try Task.checkCancellation()
            for next in stride(from: offset, to: file.size, by: SavedSSTable.pieceSize).prefix(Self.requestsMax) {
                let numbers = ["file": index, "offset": next, "count": min(SavedSSTable.pieceSize, file.size - next)]
                let texts = numbers.mapValues { AdminRequest.Value.text(String($0)) }
                if requests[next] == nil { requests[next] = requestPiece(list.arguments.merging(texts) { $1 }) }
            }
            let piece = try await requests.removeValue(forKey: offset)?.value ?? []
            afterPiece(piece.count)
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

extension BackupFiles {
    /// What names its session in a request.
    fileprivate var arguments: AdminClient.Arguments { ["host": .text(host), "session": .text(session)] }
}
