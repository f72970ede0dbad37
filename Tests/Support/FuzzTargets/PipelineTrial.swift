// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import DocumentQuery
internal import Environment
internal import Model
internal import Synchronization

/// Runs one pipeline or update on a few documents, in one thread, with a short deadline and little memory.
///
/// Time passes only when the clock is read, so a run depends on nothing but its input.
final class PipelineTrial: Sendable {
    /// How often the request may look at its deadline.
    private static let checkCountMax: Int = 200

    private let executor: ManualExecutor = ManualExecutor()
    private let documents: [Document]
    let pool: ComputePool
    private let checkCount: Atomic<Int> = Atomic(0)
    private let shardTime: Atomic<Int> = Atomic(0)
    private let outcome: Mutex<Result<[Document], DocumentError>?> = Mutex(nil)

    private final class SteppingClock: Clock {
        private let step: UInt64
        private let time: Atomic<UInt64> = Atomic(0)

        init(step: UInt64) { self.step = step }

        func microsecondsSinceEpoch() -> Int64 { 0 }
        func monotonicNanoseconds() -> UInt64 { time.add(step, ordering: .relaxed).newValue }
    }

    private init(_ documents: [Document], clockStep: UInt64) {
        self.documents = documents
        let clock: SteppingClock = SteppingClock(step: clockStep)
        let environment: Environment = Environment(
            fileSystem: Self.files,
            clock: clock,
            random: SeededRandom(seed: 0),
            background: executor
        )
        pool = ComputePool(environment, memory: MemoryBudget(size: 8 << 20))
    }

    private static let files: MemoryFileSystem = MemoryFileSystem()
    private static let collation: Collation? = try? Collation.parse(["locale": "en", "strength": 2, "numericOrdering": true])
    private static let loadsZones: Void = TimeZoneNames.shared.useSystemFiles()
    private static let indexes: [PlannerIndex] = ([["a": 1, "n": -1], ["s": "text"], ["g": "2dsphere"]] as [Value]).compactMap {
        key in
        (try? IndexDefinition(specification: ["name": "i", "key": key])).map { PlannerIndex(definition: $0, multikeyFields: 1) }
    }

    /// The results of a request, which is a pipeline, `{q: filter}` or `{q: filter, u: update}`.
    ///
    /// It stops the process if a result is malformed, an internal error shows, or memory is not given back.
    ///
    /// - Parameter clockStep: the nanoseconds between two looks at the clock, which decide where the request leaves its shard.
    static func run(
        _ request: Value,
        on documents: [Document],
        isCollated: Bool = false,
        clockStep: UInt64 = 10_000
    ) -> Result<[Document], DocumentError> {
        let trial: PipelineTrial = PipelineTrial(documents, clockStep: clockStep)
        Task(executorPreference: trial.executor) {
            let result: Result<[Document], DocumentError>
            do { result = .success(try await trial.results(of: request, isCollated: isCollated)) } catch {
                result = .failure(DocumentError(wrapping: error))
            }
            trial.outcome.withLock { $0 = result }
        }
        while true {
            trial.executor.advance(nanoseconds: 5_000_000)
            guard let outcome = trial.outcome.withLock({ $0 }) else { continue }
            if let fault = trial.fault(in: outcome) { invariantFailure("\(fault): \(ExtendedJSON.text(request, .canonical))") }
            return outcome
        }
    }

    private func fault(in outcome: Result<[Document], DocumentError>) -> String? {
        if MemoryBudget.Kind.allCases.contains(where: { pool.memory.used(by: $0) != 0 }) { return "memory stays reserved" }
        switch outcome {
        case .failure(let error): return error.code == .internalError || error.code == .interrupted ? error.description : nil
        case .success(let results):
            let isValid: Bool = results.allSatisfy { (try? Validator.validate($0.bytes, depthMax: 4 * Validator.depthMax)) != nil }
            return isValid ? nil : "a result is malformed or too deep"
        }
    }

    private func results(of request: Value, isCollated: Bool) async throws -> [Document] {
        // Constant random numbers make a repeated step give the same result.
        var context: QueryContext = QueryContext(now: 1_700_000_000_000) { 1 << 62 }
        (context.request, context.memoryMax, context.collator) = (self, 1 << 20, isCollated ? Self.collation : nil)
        Self.loadsZones
        if let statement = request.asDocument {
            guard statement["u"] == nil else { return try await context.compute { try update(statement, context) } }
            let filter: Filter = try Filter(statement["q"]?.asDocument ?? [:], context: context, allows: .query)
            return try await find(in: "c", filter: filter).collect()
        }
        let pipeline: Pipeline = try await context.compute { try Pipeline(stages: request.asArray ?? [], context: context) }
        let hasCollection: Bool = !["$documents", "$currentOp"].contains(request.asArray?.first?.asDocument?.first?.name)
        return try await pipeline.stream(in: hasCollection ? "c" : nil, access: self).collect()
    }

    private func update(_ statement: Document, _ context: QueryContext) throws -> [Document] {
        let (filter, change) = (try Filter(statement["q"]?.asDocument ?? [:], context: context), statement["u"] ?? .null)
        let usesFilter: Bool = change.asDocument?.first?.container?.contains { $0.name == "d.$[e].x" } ?? false
        let update: Update = try Update(change, arrayFilters: usesFilter ? [["e.x": ["$gte": 1]]] : [], context: context)
        guard let match = try documents.first(where: { try filter.matches($0) }) else {
            return [try update.upserted(from: filter) { ObjectID(seconds: 0, rest: 0) }]
        }
        return [try update.apply(to: match, matchedBy: filter).document]
    }
}

extension PipelineTrial: MeteredRequest {
    func checkDeadline() throws {
        guard checkCount.add(1, ordering: .relaxed).newValue > Self.checkCountMax else { return }
        throw DocumentError(.maxTimeMSExpired, "the trial's time is up")
    }

    func addShardTime(_ nanoseconds: Int) -> Int { max(shardTime.add(nanoseconds, ordering: .relaxed).newValue, 0) }
}

/// Every collection has the same documents, and every command succeeds without effect.
extension PipelineTrial: CollectionAccess {
    func latencyStatistics(of _: String) -> Document { Document() }

    var database: String { "admin" }
    var host: String { "test" }

    func find(in collection: String, filter: Filter) async throws(DocumentError) -> any DocumentStream {
        var context: QueryContext = QueryContext()
        context.request = self
        return try await context.compute {
            _ = try QueryPlanner(filter: filter, sort: nil, indexes: Self.indexes).plans()
            return ArrayStream(try documents.filter(filter.matches))
        }
    }

    func run(_ command: Document, in database: String) -> Document {
        ["ok": 1, "cursor": ["firstBatch": command["listCollections"] == nil ? [] : [[:]]]]
    }

    func reserveTemporaryName() -> String { "temporary" }
    func release(temporaryName: String) {}
    func publish(_: OutputResult) {}
    func indexStatistics(of collection: String) -> [Document] { [] }

    func searchSource(named _: String, in _: String) -> (any SearchSource)? { nil }

    func findNearest(_ stage: VectorSearchStage, in collection: String) -> any DocumentStream {
        ArrayStream(documents.map { VectorSearchStage.result($0, score: 1) })
    }
}
