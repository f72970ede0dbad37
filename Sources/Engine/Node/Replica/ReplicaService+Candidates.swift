// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Cluster
internal import Environment
package import Model
package import Storage

/// Reads by conditions.
extension ReplicaService {
    /// Reads the rows of a run that meet the request's conditions here, as far as one shard has it. In the shard's turn.
    func readCandidates(
        _ request: ReadRequest,
        _ token: Token,
        _ terms: RequestTerms,
        on shard: Shard,
        done: @escaping @Sendable (Result<ReadAnswer, RequestFailure>) -> Void
    ) {
        var run = ReplicaRead.Run(request)
        let border = ReplicaService.cut(&run, at: token, to: shard)
        let (wantsUsage, omitted) = (request.wantsUsage, request.omittedColumns)
        readCandidates(run, of: request, terms, on: shard) { result in
            done(result.map { ReadAnswer($0, $0.horizon ?? border, withUsage: wantsUsage).omitting(omitted) })
        }
    }

    /// The same for a part of the request's keys.
    func readCandidates(
        _ run: ReplicaRead.Run,
        of request: ReadRequest,
        _ terms: RequestTerms,
        on shard: Shard,
        done: @escaping MergedRead.Completion
    ) {
        guard let table = shard.store.table(storageID: request.storageID) else {
            return done(.failure(.unknownTable(request.storageID)))
        }
        let conditions = request.conditions.map {
            (index: $0.index, condition: IndexCondition($0, table.schema))
        }
        let read = CandidateRead.make(run, conditions, in: table)
        CandidateRequest(service: self, read: read, storageID: request.storageID, terms: terms, done: done).step(on: shard)
    }
}

/// Runs the steps of a read by conditions.
private struct CandidateRequest: Sendable {
    let service: ReplicaService
    let read: CandidateRead
    let storageID: UUID
    let terms: RequestTerms
    let done: MergedRead.Completion

    func step(on shard: Shard) {
        if let result = shard.store.readFirst({ () throws(RequestFailure) in try advance(on: shard) }) {
            return follow(result, on: shard)
        }
        shard.store.readAgain({ () throws(RequestFailure) in try advance(on: shard) }, done: { follow($0, on: shard) })
    }

    private func advance(on shard: Shard) throws(RequestFailure) -> ReplicaRead.Result? {
        guard let table = shard.store.table(storageID: storageID) else { throw .unknownTable(storageID) }
        do throws(StorageError) {
            guard let result = try read.step(table) else { return nil }
            read.recycle(in: table)
            return result
        } catch {
            throw RequestFailure(error)
        }
    }

    private func follow(_ result: Result<ReplicaRead.Result?, RequestFailure>, on shard: Shard) {
        switch result {
        case .failure(let failure): done(.failure(service.staleness(of: terms) ?? failure))
        case .success(let rows?):
            // The last block may have come from the disk.
            if let failure = service.staleness(of: terms) { return done(.failure(failure)) }
            done(.success(rows))
        case .success(nil):
            // Others have the shard in between; who has moved rows or given up meanwhile is heard.
            shard.executor.execute { service.run(on: shard, terms, refused: { done(.failure($0)) }, { step(on: $0) }) }
        }
    }
}

extension ReadAnswer {
    /// The answer to a read by conditions: it isn't compared by its digest.
    init(_ result: ReplicaRead.Result, _ horizon: [UInt8]?, withUsage: Bool) {
        let data = Data(
            horizon: horizon,
            rowCount: result.rowCount,
            mutation: result.mutation,
            work: result.cost.work
        )
        self.init(digest: Digest(result.digest, nil), data: data, usage: withUsage ? result.usage : nil)
    }
}

extension IndexCondition {
    /// A condition as it comes from a coordinator, which may be another node: whatever it says, the rows that come out are tested.
    package init(_ condition: RowCondition, _ table: TableSchema) {
        // Ids of indexes are counted up from 1, so that with 0 none is asked.
        self.init(
            index: condition.isAnswered(by: table) ? condition.index.id : 0,
            namesPartitions: table.namesPartitions(condition.index)
        )
        terms = condition.terms
        ranges = condition.ranges
    }
}

extension RowCondition {
    /// Whether an index of the table is the one that is meant, and all that it is to be asked for is among its postings.
    ///
    /// Those of another one may name partitions in the place of rows, and who looks for what several conditions have in common
    /// would never come to an end.
    fileprivate func isAnswered(by table: TableSchema) -> Bool {
        guard let own = table.indexes.first(where: { $0.id == index.id }), own.column == index.column, own.part == index.part
        else { return false }
        func isOwn(_ key: [UInt8]) -> Bool { key.withView { $0.count >= 4 && $0.loadBigEndian(0, as: UInt32.self) == index.id } }
        return terms.allSatisfy(isOwn) && ranges.allSatisfy { isOwn($0.lower) && isOwn($0.upper) }
    }
}
