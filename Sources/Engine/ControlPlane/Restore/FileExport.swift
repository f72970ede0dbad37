// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
package import Model
internal import Node
package import Storage

/// Gives a backup the SSTables of any node, through the sessions by which nodes fetch them from each other.
package struct FileExport: Sendable {
    package struct File: Sendable {
        package let shared: SharedSSTable
        package let statistics: SSTableStatistics
    }

    let node: Node
    /// A member's own, once the node is in a cluster.
    let source: @Sendable () -> SSTableSource

    /// Flushes a table, and keeps this node's files of some tokens readable in a session, in the returned order.
    package func open(_ table: TableSchema, _ ranges: [TokenRange]) async throws -> (session: UInt64, files: [File]) {
        var byNumber: [UInt64: File] = [:]
        for shard in node.shards {
            for file in try await share(table, ranges, on: shard) {
                let shared = byNumber[file.shared.number]?.shared.joined(with: file.shared) ?? file.shared
                byNumber[shared.number] = File(shared: shared, statistics: file.statistics)
            }
        }
        let files = byNumber.values.sorted { $0.shared.number < $1.shared.number }
        guard let session = source().open(files.map { OutgoingSSTable.whole($0.shared) }) else {
            throw RestoreError("too many SSTable transfers are in progress; try again later")
        }
        return (session, files)
    }

    private func share(_ table: TableSchema, _ ranges: [TokenRange], on shard: Shard) async throws -> [File] {
        let result: Result<[File], any Error> = await completion { done in
            shard.run { shard in
                guard let store = shard.store.table(storageID: table.storageID) else {
                    return done(.failure(RestoreError("the table is gone")))
                }
                shard.store.share(store, ranges) { shared in done(Result { try describe(shared.get(), of: table, on: shard) }) }
            }
        }
        return try result.get()
    }

    /// Call it in the turn in which the shard has shared the files, while they are still live.
    private func describe(_ files: [SharedSSTable], of table: TableSchema, on shard: Shard) throws -> [File] {
        guard let live = shard.store.table(storageID: table.storageID)?.sstables else { throw RestoreError("the table is gone") }
        let readers = Dictionary(live.map { ($0.number, $0.reader) }) { $1 }
        return try files.map { file in
            guard !file.isDamaged, let reader = readers[file.number] else {
                throw RestoreError("\(node.files.path(file.number, table)) is damaged; run 'tholos admin scrub' on that node")
            }
            return File(shared: file, statistics: reader.statistics)
        }
    }

    /// Some bytes of a session's file. An empty range only keeps the session.
    package func read(_ bytes: Range<Int>, ofFile index: Int, in session: UInt64, on host: UUID) async throws -> [UInt8] {
        guard host != node.hostID, let size = node.coordinator?.options.bulkPieceSize, bytes.count > size else {
            let timeout = timeout / 1000
            return try await ask(
                host,
                .read(session: session, file: index, offset: bytes.lowerBound, count: bytes.count, timeout: timeout)
            )
        }
        // One long answer would be copied into fragments and out of them.
        let pieces: [Task<[UInt8], any Error>] = stride(from: bytes.lowerBound, to: bytes.upperBound, by: size).map { start in
            Task(executorPreference: node.shards[0].executor) {
                try await read(start..<min(start + size, bytes.upperBound), ofFile: index, in: session, on: host)
            }
        }
        var joined: [UInt8] = []
        joined.reserveCapacity(bytes.count)
        for piece in pieces { joined += try await piece.value }
        return joined
    }

    /// A file of one of this node's sessions, which stays readable while it is held; nil if the session has ended.
    package func file(_ index: Int, in session: UInt64) -> SharedSSTable? { source().file(index, in: session) }

    package func end(_ session: UInt64, on host: UUID) async throws { _ = try await ask(host, .end(session: session)) }

    private var timeout: UInt64 { node.coordinator?.options.rangeTimeout ?? 0 }

    private func ask(_ host: UUID, _ request: StreamRequest) async throws -> [UInt8] {
        let result: Result<[UInt8], RequestFailure> = await completion { done in
            node.shards[0].run { _ in
                guard host != node.hostID, let coordinator = node.coordinator else {
                    return source().handle(InternodeMessage(.stream, epoch: 0, body: request.bytes)) { kind, body in
                        let message = InternodeMessage(kind, epoch: 0, body: body)
                        done(kind == .streamAnswer ? .success(body) : .failure(RequestFailure(answer: message)))
                    }
                }
                SourceLink(to: NodeID(host), coordinator, isCancelled: { false }).ask(request, done)
            }
        }
        return try result.mapError { RestoreError($0.text) }.get()
    }
}
