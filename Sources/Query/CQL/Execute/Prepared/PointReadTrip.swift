// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Environment
internal import Model
internal import Node

/// A read of one row that another shard of this node has: it goes there with the key and comes back with the row.
///
/// Shards wait for each other's cache lines for each reference that both count, and the allocator for each block that one takes
/// and the other gives back. So the asking shard alone counts what the read needs, and keeps its memory for the next one.
final class PointReadTrip: @unchecked Sendable {  // Owner: the shard that it is on.
    /// What is left of a longer key or row isn't kept.
    private static let keptSizeMax = 1024

    // What both shards use stands together, and apart from what only the asking one does: see `WriteTrip`.

    /// Of the asking shard.
    private let home: any Executor
    /// Where the row is. Nothing of it is touched but there.
    private let there: Shard
    private var key: [UInt8] = []
    private var partitionLength = 0
    /// The statement's, which is there as long as the trip.
    private unowned(unsafe) var reader: PointReader? = nil
    private var rows = RowsResult.none
    private var figures: ReadFigures = ReadFigures()
    private var hasFailed = false
    /// The bytes of a long row, which count as a response until it is back.
    private var countedBytes: Int = 0
    private var request: PointRequest?

    private let thereIndex: Int
    private let thereExecutor: any Executor
    /// The reads of the row's shard that others may join.
    private let sharedReads: SharedReads
    /// Where it is kept when it is back; nil while it is there.
    var trips: ReturnedTrips?
    private var statement: PreparedStatement?
    private var completion: QueryProcessor.Completion?
    private var failure: CQLError?

    init(from home: Shard, to there: Shard, _ sharedReads: SharedReads) {
        self.home = home.executor
        self.there = there
        thereIndex = there.index
        thereExecutor = there.executor
        self.sharedReads = sharedReads
    }

    /// Sets out. On the executor of the asking shard, and so is `completion`, unless the row has to come from the disk.
    func start(
        _ key: ByteView,
        partitionLength: Int,
        _ request: PointRequest,
        _ statement: PreparedStatement,
        _ completion: @escaping QueryProcessor.Completion
    ) {
        self.key.refill(key)
        self.partitionLength = partitionLength
        self.request = request
        self.statement = statement
        self.completion = completion
        reader = statement.pointReader(onShard: thereIndex)
        // Waking a shard costs more than reading its row here.
        if !thereExecutor.runIfIdle({ read() }) { thereExecutor.execute { self.read() } }
    }

    private func read() {
        guard let reader, let request else { return }
        do throws(CQLError) {
            let isInMemory = try key.withView { (view) throws(CQLError) in
                try reader.read(view, partitionLength: partitionLength, on: there, request, into: &rows)
            }
            guard isInMemory else { return wait(request) }
            figures = reader.figures
            if rows.byteCount >= StatementMemory.countedMin {
                countedBytes = rows.byteCount
                reader.memory?.answerSpace.take(countedBytes)
            }
        } catch {
            if error.isOutOfMemory { return wait(request, after: error) }
            // Other replicas may have it.
            guard request.level == nil else { return wait(request) }
            failure = error
            hasFailed = true
        }
        home.execute { self.end() }
    }

    /// The row has to come from the disk, or to wait for memory. That takes so long that another object for it doesn't matter.
    private func wait(_ request: PointRequest, after error: CQLError? = nil) {
        // A borrowed turn may use only the store.
        guard thereExecutor.isCurrent else { return thereExecutor.execute { self.wait(request, after: error) } }
        guard let statement, let completion else { return }
        let later = key.withView { view in
            LaterPointRead(
                view,
                partitionLength: partitionLength,
                request,
                statement,
                on: there,
                sharedReads,
                completion
            )
        }
        if let error { later.fail(error) } else { later.wait() }
    }

    private func end() {
        // Taken out, and not copied: each copy would count a reference.
        guard let completion = completion.take(), let trips = trips.take() else { return }
        let rows = rows
        let isKept = key.count <= Self.keptSizeMax && rows.byteCount <= Self.keptSizeMax
        if hasFailed, let failure {
            completion(StatementOutcome(.failure(failure), kind: .read))
            self.failure = nil
            hasFailed = false
        } else {
            completion(StatementOutcome(.success(.rows(rows)), kind: .read, figures: figures))
        }
        if countedBytes > 0 { reader?.memory?.answerSpace.giveBack(countedBytes) }
        reader = nil
        statement = nil
        if isKept { trips.keep(self, to: thereIndex) }
    }
}
