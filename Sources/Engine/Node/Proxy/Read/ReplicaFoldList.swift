// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Model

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
        let batch: Batch = Batch(count: request.ranges.count) { results in
            done(
                Result { () throws(RequestFailure) in
                    FoldListAnswer(parts: try results.map { (result) throws(RequestFailure) in try result.get() })
                }
            )
        }
        let laneCount: Int = min(request.program.isEmpty ? .max : max(request.bytesMax / Self.laneBytesMin, 1), node.shards.count)
        var lanes: [[Int]] = Array(repeating: [], count: laneCount)
        for (index, range) in request.ranges.enumerated() {
            lanes[node.shardMap.shard(of: range.lower.withView { Key.token(of: $0) }) % laneCount].append(index)
        }
        lanes.removeAll(where: \.isEmpty)
        for lane in lanes { read(lane[...], rowsLeft: Self.laneRowsMax, bytesLeft: max(request.bytesMax / lanes.count, 1), batch) }
    }

    private func read(_ indices: ArraySlice<Int>, rowsLeft: Int, bytesLeft: Int, _ batch: Batch) {
        guard let index = indices.first else { return }
        guard request.program.isEmpty || (rowsLeft > 0 && bytesLeft > 0) else {
            return batch.finish(indices) { _ in .success(.notReached) }
        }
        let single: FoldRequest = request.single(at: index)
        ReplicaFold(single, terms, service, on: node, digestsRows: request.digestsRows, outputMax: bytesLeft).start { result in
            switch result {
            case .failure(let failure): batch.finish(indices) { _ in .failure(failure) }
            case .success(let answer):
                batch.finish([index]) { _ in .success(answer.output.count > bytesLeft + Self.excessMax ? .tooLarge : .page(answer))
                }
                read(indices.dropFirst(), rowsLeft: rowsLeft - answer.rowCount, bytesLeft: bytesLeft - answer.output.count, batch)
            }
        }
    }
}

extension FoldListRequest {
    /// The request for one of the ranges.
    func single(at index: Int) -> FoldRequest {
        var single = FoldRequest(timeout: timeout, now: now, storageID: storageID, bounds: ranges[index], program: program)
        single.digestsVersions = !digestsRows
        return single
    }
}
