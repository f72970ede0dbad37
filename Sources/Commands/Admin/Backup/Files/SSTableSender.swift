// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
import BackupData
import Environment
import Model

/// Sends the units of one table that have whole files. The node checks and spreads one while the next is on its way.
final class SSTableSender {
    /// Gets the saved bytes that are done since the last call.
    typealias Progress = (_ size: Int) -> Void

    private static let pieceSize: Int = 4 << 20
    /// How many units the node works on at once. Each needs disk space there.
    private static let loadsMax: Int = 2

    /// The bytes that an interrupted run had sent.
    private(set) var skippedSize: Int = 0

    private let table: TableSchema
    private let store: any BackupStore
    private let arguments: AdminClient.Arguments
    private let start: RestoreStep
    private let client: AdminClient
    /// The oldest first.
    private var loads: [(unit: SavedUnit, request: Task<RestoreStep, any Error>)] = []
    private var refused: [SavedSSTable] = []

    /// `table` is the saved table under its new name, and `start` the answer to `restoreschema`.
    init(
        _ table: TableSchema,
        from store: any BackupStore,
        _ arguments: AdminClient.Arguments,
        after start: RestoreStep,
        _ client: AdminClient
    ) {
        self.table = table
        self.store = store
        self.arguments = arguments
        self.start = start
        self.client = client
    }

    /// Returns the files of the units that the node could not load, whose rows the caller must send.
    func send(_ units: [SavedUnit], _ progress: Progress) async throws -> [SavedSSTable] {
        let loaded = try start.loadedDigests(of: table)
        for unit in units {
            guard !loaded.contains(unit.digest) else {
                skippedSize += unit.size
                progress(unit.size)
                continue
            }
            try await send(unit, progress)
            while loads.count > Self.loadsMax { try await awaitOldest() }
        }
        while !loads.isEmpty { try await awaitOldest() }
        return refused
    }

    private func send(_ unit: SavedUnit, _ progress: Progress) async throws {
        let named = arguments.merging(["table": .base64(.encoded(table.encode))]) { $1 }
        let request = AdminRequest(command: "restorefiles", arguments: named, block: unit.encoded)
        let begun = try AdminClient.decode(UnitSession.self, await client.call(request))
        guard let id = begun.session else {
            skippedSize += unit.size
            return progress(unit.size)
        }
        let session: AdminClient.Arguments = ["session": .text(id)]
        var isSent = true
        for (index, received) in zip(unit.whole.indices, begun.received) where isSent {
            skippedSize += received
            progress(received)
            isSent = try await send(unit.whole[index], as: index, from: received, session, progress)
        }
        if isSent { isSent = try await send(merged: unit.merged, session) }
        guard isSent else { return refused += unit.files }
        progress(unit.merged.reduce(0) { $0 + $1.liveSize })
        loads.append((unit, client.start(AdminRequest(command: "restoreunit", arguments: session))))
    }

    /// Returns false after an obstacle.
    private func send(
        _ saved: SavedSSTable,
        as index: Int,
        from first: Int,
        _ session: AdminClient.Arguments,
        _ progress: Progress
    ) async throws -> Bool {
        let file = try saved.open(in: store, pageSize: 2 * Self.pieceSize)
        var request: Task<RestoreStep, any Error>?
        for offset in stride(from: first, to: saved.bytes, by: Self.pieceSize) {
            let piece = try file.bytes(at: offset, count: min(Self.pieceSize, saved.bytes - offset))
            guard try await request?.value.obstacles == nil else { return false }
            let place: AdminClient.Arguments = ["file": .text(String(index)), "offset": .text(String(offset))]
            request = client.start(AdminRequest(command: "restorepiece", arguments: session.merging(place) { $1 }, block: piece))
            progress(piece.count)
        }
        return try await request?.value.obstacles == nil
    }

    /// Returns false after an obstacle.
    private func send(merged files: [SavedSSTable], _ session: AdminClient.Arguments) async throws -> Bool {
        // No block may be skipped, since its tombstones must become live together with the whole files.
        var fresh = start
        fresh.loaded = nil
        let sender = UnitSender(arguments.merging(session) { $1 }, after: fresh, client)
        let rows = MergedSSTables(files, in: store, storageID: table.storageID)
        while sender.obstacles.isEmpty, let mutation = try rows.next() { try await sender.add(mutation, of: table) }
        try await sender.finish()
        return sender.obstacles.isEmpty
    }

    private func awaitOldest() async throws {
        let (unit, request) = loads.removeFirst()
        if try await request.value.obstacles != nil { refused += unit.files }
    }
}
