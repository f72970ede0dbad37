// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Model
internal import Storage

/// Answers a `FoldListRequest`. The ranges of one shard are read one after the other, and the shards work at once.
struct ReplicaFoldList: Sendable {
    private typealias Batch = ShardedBatch<Result<FoldListAnswer.Part, RequestFailure>>

    /// A lane begins no further range after so many rows.
    private static let laneRowsMax: Int = 4096
    /// If a lane's share of the output would be smaller, several shards share a lane.
    private static let laneBytesMin: Int = 32 << 10
    /// By how many bytes an output may exceed its share.
    private static let excessMax: Int = 1 << 20

    let request: FoldListRequest
    let terms: RequestTerms
    let service: ReplicaService
    let node: Node

    func start(_ done: @escaping @Sendable (Result<FoldListAnswer, RequestFailure>) -> Void) {
        guard !request.ranges.isEmpty else { return done(.success(FoldListAnswer(parts: []))) }
        guard request.ranges == [KeyBounds(TokenRange.all)], !request.digestsRows,
            node.schema.table(storageID: request.storageID)?.isTimeSeries == true, let programs = summaryPrograms
        else { return probe(done) }
        SummaryFold(of: request.storageID, programs: programs, now: request.now, on: node).start { answer in
            if let failure = service.staleness(of: terms) { return done(.failure(failure)) }
            if let answer, answer.output.count <= request.bytesMax + Self.excessMax {
                return done(.success(FoldListAnswer(parts: [.page(answer)])))
            }
            // Rows give the same digest, but the coordinator reads them in pages of its own choice.
            if programs.isEmpty { probe(done) } else { done(.success(FoldListAnswer(parts: [.tooLarge]))) }
        }
    }

    /// One for each shard, or none for a digest; nil if the request is for a page.
    private var summaryPrograms: [any SummaryProgram]? {
        guard !request.program.isEmpty else { return [] }
        var programs: [any SummaryProgram] = []
        for _ in node.shards {
            guard let program = node.scanPrograms.load(request.program) as? any SummaryProgram, program.wantsSummaries else {
                return nil
            }
            programs.append(program)
        }
        return programs
    }

    private func probe(_ done: @escaping @Sendable (Result<FoldListAnswer, RequestFailure>) -> Void) {
        // A probe must not use the commit log, as reads of the system's tables may.
        guard node.shardMap.isInterleaved, let table = node.schema.table(storageID: request.storageID), table.keyspace != "system"
        else {
            return start(nil, done)
        }
        let all = KeyBounds(TokenRange.all)
        let read = ReadRequest(
            storageID: table.storageID,
            bounds: all,
            rowsMax: 1,
            bytesMax: 1,
            workMax: 1,
            now: request.now,
            timeout: 0
        )
        service.probe(request.ranges, for: read, terms) { start($0, done) }
    }

    private func start(_ occupancy: ShardOccupancy?, _ done: @escaping @Sendable (Result<FoldListAnswer, RequestFailure>) -> Void) {
        let batch: Batch = Batch(count: request.ranges.count) { results in
            done(
                Result { () throws(RequestFailure) in
                    FoldListAnswer(parts: try results.map { (result) throws(RequestFailure) in try result.get() })
                }
            )
        }
        let map: ShardMap = node.shardMap
        // Each range of interleaved shards shares its output among all of them.
        let bytesMin: Int = Self.laneBytesMin * (map.isInterleaved ? min(map.count, 8) : 1)
        let laneCount: Int = min(request.program.isEmpty ? .max : max(request.bytesMax / bytesMin, 1), map.count)
        var lanes: [[Int]] = Array(repeating: [], count: laneCount)
        for (index, range) in request.ranges.enumerated() {
            lanes[(map.isInterleaved ? index : map.shard(of: range.tokens.first)) % laneCount].append(index)
        }
        lanes.removeAll(where: \.isEmpty)
        let bytesLeft: Int = max(request.bytesMax / lanes.count, 1)
        for lane in lanes { read(lane[...], rowsLeft: Self.laneRowsMax, bytesLeft: bytesLeft, occupancy, batch) }
    }

    private func read(_ indices: ArraySlice<Int>, rowsLeft: Int, bytesLeft: Int, _ occupancy: ShardOccupancy?, _ batch: Batch) {
        guard let index = indices.first else { return }
        guard request.program.isEmpty || (rowsLeft > 0 && bytesLeft > 0) else {
            return batch.finish(indices) { _ in .success(.notReached) }
        }
        let bounds: KeyBounds = request.ranges[index]
        let shards: [Int]? = node.shardMap.interleaves(bounds) ? occupancy?.shards(in: bounds.tokens) : nil
        let fold = ReplicaFold(bounds, of: request, terms, service, on: node, outputMax: bytesLeft, shards: shards)
        fold.start { result in
            switch result {
            case .failure(let failure): batch.finish(indices) { _ in .failure(failure) }
            case .success(let answer):
                batch.finish([index]) { _ in .success(answer.output.count > bytesLeft + Self.excessMax ? .tooLarge : .page(answer))
                }
                let (rows, bytes) = (rowsLeft - answer.rowCount, bytesLeft - answer.output.count)
                read(indices.dropFirst(), rowsLeft: rows, bytesLeft: bytes, occupancy, batch)
            }
        }
    }
}
