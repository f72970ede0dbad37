// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
internal import Bytes
import Model

/// Sends the blocks of a restore in units, several at once, except those that an interrupted run has loaded.
final class UnitSender {
    /// A smaller block is sent again, which costs less than ending a unit at it.
    private static let skippedSizeMin: Int = 4 << 10

    private(set) var warnings: [String] = []
    /// By table: why some of its rows were written one by one.
    private(set) var obstacles: [String: String] = [:]
    /// The bytes of the blocks that were not sent again.
    private(set) var skippedSize: Int = 0

    private let client: AdminClient
    /// The answer to `restoreschema`.
    private let start: RestoreStep
    private var arguments: AdminClient.Arguments
    private var table: TableSchema?
    private var loaded: Set<UUID> = []
    private var unit: RestoreUnit = RestoreUnit()
    /// The oldest first.
    private var requests: [Task<RestoreStep, any Error>] = []
    /// Rows go one request at a time, since the node already writes hundreds of them at once.
    private var writesRows: Bool = false

    init(_ arguments: AdminClient.Arguments, after start: RestoreStep, _ client: AdminClient) {
        self.client = client
        self.start = start
        self.arguments = arguments
        if start.unitSize != nil { self.arguments["unit"] = .flag(true) }
    }

    /// `source` is the saved table under its new name.
    func add(_ mutation: [UInt8], of source: TableSchema) async throws {
        if source.id != table?.id { try await begin(source) }
        guard let unitSize = start.unitSize else { return try await send(mutation, alone: true) }
        if mutation.count >= Self.skippedSizeMin, !loaded.isEmpty, loaded.contains(RestoreUnit.digest(of: mutation)) {
            skippedSize += mutation.count
            // A file across the skipped tokens would overlap theirs.
            return try await endUnit()
        }
        let block = RestoreUnit.compress(mutation)
        if unit.storedSize + block.stored.count > RestoreUnit.storedSizeMax { try await endUnit() }
        unit.append(block)
        if unit.size >= unitSize || unit.blocks.count == RestoreUnit.blocksMax { try await endUnit() }
    }

    /// Returns when all blocks are loaded.
    func finish() async throws {
        try await endUnit()
        while !requests.isEmpty { try await awaitOldest() }
    }

    private func begin(_ source: TableSchema) async throws {
        try await endUnit()
        table = source
        arguments["table"] = .base64(.encoded(source.encode))
        let digests = try AdminClient.bytes(start.loaded?[source.title] ?? "")
        loaded = Set(try digests.decodeAll { (reader) throws(MalformedBytes) in try reader.readUUID() })
    }

    private func endUnit() async throws {
        guard !unit.blocks.isEmpty, let table, let unitSize = start.unitSize else { return }
        // A unit with a large row takes the memory of several.
        let isLarge = unit.size > unitSize + 4 * Entry.batchSize
        try await send(exchange(&unit, with: RestoreUnit()).encoded, alone: isLarge || start.obstacles?[table.title] != nil)
    }

    private func send(_ block: [UInt8], alone: Bool) async throws {
        while requests.count >= (alone || writesRows ? 1 : RestoreUnit.concurrency) { try await awaitOldest() }
        let request = Task<RestoreStep, any Error> { [client, arguments] in
            try await client.call("restorerows", arguments.merging(["block": .base64(block)]) { $1 })
        }
        requests.append(request)
    }

    private func awaitOldest() async throws {
        let step = try await requests.removeFirst().value
        warnings += step.warnings.filter { !warnings.contains($0) }
        obstacles.merge(step.obstacles ?? [:]) { $1 }
        writesRows = step.obstacles != nil
    }
}
