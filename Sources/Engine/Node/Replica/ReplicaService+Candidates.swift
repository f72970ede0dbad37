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
        readCandidates(run, of: request, terms, on: shard) { [self] result in
            done(result.map { answer(to: request, withCandidates: $0, border: border, terms) })
        }
    }

    func answer(to request: ReadRequest, withCandidates rows: ReplicaRead.Result, border: [UInt8]?, _ terms: RequestTerms) -> ReadAnswer {
        var answer: ReadAnswer = ReadAnswer(rows, rows.horizon ?? border, withUsage: request.wantsUsage)
        answer.view = keptViews.keep(for: rows, terms, request.view)
        return answer.omitting(request.omittedColumns)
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
        CandidateRequest(self, read, run, of: request, terms, done).step(on: shard)
    }
}

/// Runs the steps of a read by conditions.
private final class CandidateRequest: @unchecked Sendable {  // Owner: the shard's executor.
    private let service: ReplicaService
    private let read: CandidateRead
    private let run: ReplicaRead.Run
    private let request: ReadRequest
    private let terms: RequestTerms
    private let done: MergedRead.Completion
    /// Taken at the end of the first turn, unless `terms` has views.
    private var view: ReadView?
    private var hasLostView: Bool = false

    init(
        _ service: ReplicaService,
        _ read: CandidateRead,
        _ run: ReplicaRead.Run,
        of request: ReadRequest,
        _ terms: RequestTerms,
        _ done: @escaping MergedRead.Completion
    ) {
        (self.service, self.read, self.run, self.request, self.terms, self.done) = (service, read, run, request, terms, done)
    }

    func step(on shard: Shard) {
        if let result = shard.store.readFirst({ () throws(RequestFailure) in try advance(on: shard) }) {
            return follow(result, on: shard)
        }
        shard.store.readAgain({ [self] () throws(RequestFailure) in try advance(on: shard) }, done: { [self] in follow($0, on: shard) })
    }

    private func advance(on shard: Shard) throws(RequestFailure) -> ReplicaRead.Result? {
        guard let table = shard.store.table(storageID: request.storageID) else { throw .unknownTable(request.storageID) }
        var result: ReplicaRead.Result?
        // A partition of one row is whole in any case.
        defer { if result == nil, view == nil, terms.views == nil, !table.schema.clustering.isEmpty { view = table.view(of: run.bounds) } }
        do throws(StorageError) {
            let own: TableStore? = try view?.contents(of: table)
            let columns: [UInt32]? = request.narrowedColumns(of: table.schema, terms)
            result = try read.step(terms.contents(of: own ?? table, for: run, on: shard), columns: columns)
        } catch {
            hasLostView = error == .viewLost && view != nil
            throw RequestFailure(error)
        }
        result?.keepView(for: run, of: table, known: view)
        if result != nil { read.recycle(in: table) }
        return result
    }

    private func follow(_ result: Result<ReplicaRead.Result?, RequestFailure>, on shard: Shard) {
        switch result {
        case .failure where hasLostView: later(on: shard) { [self] in service.readCandidates(run, of: request, terms, on: $0, done: done) }
        case .failure(let failure): done(.failure(service.staleness(of: terms) ?? failure))
        case .success(let rows?):
            // The last block may have come from the disk.
            if let failure = service.staleness(of: terms) { return done(.failure(failure)) }
            done(.success(rows))
        case .success(nil): later(on: shard) { [self] in step(on: $0) }
        }
    }

    /// Others have the shard in between; who has moved rows or given up meanwhile is heard.
    private func later(on shard: Shard, _ body: @escaping @Sendable (Shard) -> Void) {
        shard.executor.execute { [self] in service.run(on: shard, terms, refused: { [done] in done(.failure($0)) }, body) }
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
        widenIfForeign(to: condition.index)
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
