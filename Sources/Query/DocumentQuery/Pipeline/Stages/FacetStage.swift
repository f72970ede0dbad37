// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// `$facet`: runs several pipelines over the same input, which is read once and not kept.
struct FacetStage: Stage {
    private static let forbidden: [String] = ["$facet", "$out", "$merge", "$geoNear", "$changeStream"] + SourceStage.parsers.keys

    private let facets: [(name: String, pipeline: Pipeline)]
    private let context: QueryContext
    var ordering: StageOrdering { facets.contains { $0.pipeline.needsOrder } ? .shows : .hides }

    init(_ operand: Value, _ context: QueryContext) throws {
        guard let document = operand.asDocument, !document.isEmpty else {
            throw DocumentError(40169, "$facet", needs: "a document of pipelines", got: operand)
        }
        var context = context
        context.stageCount += document.reduce(0) { $0 + 1 + ($1.container?.count(where: { _ in true }) ?? 0) }
        facets = try document.map { field in
            try ExpressionPath.checkName(field.name)
            guard let stages = field.value.asArray else {
                throw DocumentError(40170, "$facet", needs: "pipelines", got: field.value)
            }
            for stage in stages {
                guard stage.type == .document else {
                    throw DocumentError(40171, "$facet", needs: "documents as stages", got: stage)
                }
                if let name = stage.asDocument?.first?.name, Self.forbidden.contains(name) {
                    throw DocumentError(40600, "\(name) is not allowed within $facet")
                }
            }
            return (field.name, try Pipeline(stages: stages, context: context))
        }
        self.context = context
    }

    func addFieldsRead(to use: inout FieldUse) {
        use = .nothing
        for facet in facets where !use.isAll { use.formUnion(facet.pipeline.fieldsRead) }
    }

    func stream(over input: any DocumentStream, access: any CollectionAccess) -> any DocumentStream {
        FacetStream(input, context) { index in
            index < facets.count ? Branch(facets[index].name, facets[index].pipeline, access: access) : nil
        }
    }
}

/// The input of one facet.
///
/// It gives empty batches while it waits for the next real one.
private final class Feed: DocumentStream {
    var batch: [Document]?
    var hasEnded = false
    var isWaiting = false

    func next(wanted: Int) -> [Document]? {
        if let batch = batch.take() { return batch }
        isWaiting = !hasEnded
        return hasEnded ? nil : []
    }
}

private final class Branch {
    let name: String
    let feed = Feed()
    /// Nil at the end.
    var output: (any DocumentStream)?
    var results: [Value] = []

    init(_ name: String, _ pipeline: Pipeline, access: any CollectionAccess) {
        self.name = name
        output = pipeline.stream(from: 0, over: feed, access: access)
    }
}

private final class FacetStream: DocumentStream {
    /// About the bytes of a running stage that holds no documents.
    private static let stageSize = 2048

    private let input: BufferedInput
    private let context: QueryContext
    private var makeBranch: ((Int) -> Branch?)?
    private var branches: [Branch] = []
    private let lease: MemoryLease
    /// The bytes of all results, and their number.
    private var (size, count) = (0, 0)

    init(_ input: any DocumentStream, _ context: QueryContext, makeBranch: @escaping (Int) -> Branch?) {
        (self.input, self.context, self.makeBranch) = (BufferedInput(input, context), context, makeBranch)
        lease = MemoryLease("$facet", context)
    }

    private var heldSize: Int { context.stageCount * Self.stageSize + size + 96 * count }

    func next(wanted: Int) async throws(DocumentError) -> [Document]? {
        if let makeBranch = makeBranch.take() {
            try await context.resumable {
                try lease.hold(heldSize)
                while let branch = try step(on: Document(), { makeBranch(branches.count) }) {
                    branches.append(branch)
                    try charge(256)
                }
            }
        }
        guard !branches.isEmpty else { return nil }
        let batch = try await input.read(wanted: .max) ? Array(input.pending) : nil
        for branch in branches { try await process(batch, in: branch) }
        input.release()
        guard branches.allSatisfy({ $0.output == nil }) else { return [] }
        let fields = branches.map { ($0.name, Value.array($0.results)) }
        defer { lease.release() }
        branches = []
        return try await context.compute {
            try charge(size / 16 + 16 * (count + fields.count))
            try allocate(size)
            var builder = DocumentBuilder(capacity: size + 8 * count + 128)
            for (name, results) in fields { builder.append(name, results) }
            return [try ValueLimits.checked(builder.finish())]
        }
    }

    /// Runs a pipeline as far as this batch takes it; to its end if `batch` is nil.
    private func process(_ batch: [Document]?, in branch: Branch) async throws(DocumentError) {
        (branch.feed.batch, branch.feed.hasEnded, branch.feed.isWaiting) = (branch.output == nil ? nil : batch, batch == nil, false)
        defer { branch.feed.batch = nil }
        while let stream = branch.output, !branch.feed.isWaiting {
            guard let documents = try await stream.next(wanted: .max) else { return branch.output = nil }
            (size, count) = (documents.reduce(size) { $0 + $1.size }, count + documents.count)
            guard size <= ValueLimits.sizeMax else {
                throw DocumentError(4_031_700, "the result of $facet exceeds \(ValueLimits.sizeMax >> 20) MiB")
            }
            try await context.resumable {
                try lease.hold(heldSize)
                try charge(4 * documents.count)
                branch.results += documents.lazy.map(Value.document)
            }
        }
    }
}
