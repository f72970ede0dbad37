// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment

/// Retryable writes that are sent again through any node, after a lost reply or while the first attempt still runs.
///
/// Each takes effect at most once, an acknowledged one exactly once, and all its replies agree. A write leaves its number in the
/// `marks` of a document, where the final read counts it.
final class RetryWorkload: Workload {
    static let name = "retry"

    private enum Kind: CaseIterable {
        case insert
        /// An upsert of one of the group's shared documents, by `_id`.
        case update
        case findAndModify
        /// An update of any document of the group, so that a retry could choose another.
        case updateAny
        /// An upsert that matches nothing and names no `_id`, so that a retry could insert a second document.
        case upsertNew
        /// Deletes a document whose insert was acknowledged.
        case delete
    }

    private struct Write {
        let kind: Kind
        /// What each reply said.
        var results: [Value] = []
        /// Whether a reply said that a document was written.
        var isAcknowledged = false
        /// The number of the write that deletes what this one inserted.
        var deletedBy: Int?
    }

    /// So many consecutive writes share a group of documents.
    private static let groupSize = 20
    private static let attemptsMax = 6

    let sessionCount = 3
    let preparation: [String] = []
    /// Each write is sent about twice.
    let pauseFactor = 2
    var violations: [Violation] { context.keepsReceipts ? faults.map(violation) : [] }
    var undecided: Int { context.keepsReceipts ? 0 : 1 }
    private var faults: [String] = []
    private let context: WorkloadContext
    private let client: CollectionClient
    private var random: SplitMix64
    private var writes: [Write] = []
    /// Acknowledged inserts that nobody has tried to delete.
    private var deletable: [Int] = []

    init(_ context: WorkloadContext) {
        self.context = context
        client = CollectionClient("retried", context)
        random = context.world.makeRandom()
    }

    var setupCommands: [ClientRequest] { [client.request("create")] }

    func step(_ session: Int, _ done: @escaping () -> Void) {
        let kinds = Kind.allCases.filter { $0 != .delete || !deletable.isEmpty }
        let number = writes.count
        writes.append(Write(kind: kinds[random.pick(0...kinds.count - 1)]))
        let request = request(number)
        // A driver that has lost its connection retries at once; a delayed attempt may also arrive much later.
        if random.chance(0.6) {
            let delay = UInt64(random.pick(0...[3, 30, 3000][random.pick(0...2)])) * SimulatedTime.millisecond
            context.world.after(delay) { [self] in send(request, number, attemptsLeft: 1) {} }
        }
        send(request, number, attemptsLeft: Self.attemptsMax, done)
    }

    private func request(_ number: Int) -> ClientRequest {
        let (mark, group) = (Value.integer(number), Value.integer(number / Self.groupSize))
        let shared: Value = ["_id": "\(number / Self.groupSize).\(random.pick(0...1))"]
        let change: Value = ["$push": ["marks": mark], "$set": ["group": group]]
        switch writes[number].kind {
        case .insert: return client.request("insert", ["documents": [["_id": mark, "marks": [mark]]]], isRetryable: true)
        case .update: return client.update(shared, change, upsert: true, isRetryable: true)
        case .findAndModify:
            return client.request(
                "findAndModify",
                ["query": shared, "update": change, "upsert": true, "new": true],
                isRetryable: true
            )
        case .updateAny:
            // The first attempt makes its document stop matching.
            return client.update(["group": group, "marks": ["$ne": mark]], change, isRetryable: true)
        case .upsertNew:
            return client.update(["absent": ["$exists": true]], ["$push": ["marks": mark]], upsert: true, isRetryable: true)
        case .delete:
            let inserted = deletable.removeLast()
            writes[inserted].deletedBy = number
            return client.delete(["_id": .integer(inserted)], isRetryable: true)
        }
    }

    private func send(_ request: ClientRequest, _ number: Int, attemptsLeft: Int, _ done: @escaping () -> Void) {
        context.send(request) { [self] outcome in
            if let reply = outcome.answer?.reply { note(reply, number) }
            guard outcome.answer == nil, attemptsLeft > 1 else { return done() }
            send(request, number, attemptsLeft: attemptsLeft - 1, done)
        }
    }

    private func note(_ reply: Document, _ number: Int) {
        let kind = writes[number].kind
        guard kind == .findAndModify ? reply["value"]?.asDocument != nil : reply.integer("n") == 1 else {
            // Only this kind may match nothing: its group may have no document yet.
            if kind != .updateAny { faults.append("write \(number) (\(kind)) was answered with \(reply.json)") }
            return
        }
        if kind == .insert, !writes[number].isAcknowledged { deletable.append(number) }
        writes[number].isAcknowledged = true
        writes[number].results.append(reply["value"] ?? reply["upserted"] ?? .null)
    }

    func finish(_ done: @escaping () -> Void) {
        context.insist(client.request("find", ["batchSize": 1_000_000])) { [self] answer in
            var counts = [Int](repeating: 0, count: writes.count)
            for mark in (answer.reply?.found ?? []).flatMap({ $0["marks"]?.asArray ?? [] }) {
                if let number = mark.asExactInt64 { counts[Int(number)] += 1 }
            }
            for (number, count) in counts.enumerated() { check(number, count: count) }
            done()
        }
    }

    private func check(_ number: Int, count: Int) {
        let write = writes[number]
        let name = "write \(number) (\(write.kind))"
        let least = write.isAcknowledged && write.kind != .delete && write.deletedBy == nil ? 1 : 0
        let most = write.deletedBy.map { writes[$0].isAcknowledged } == true ? 0 : 1
        if count < least { faults.append("\(name) was acknowledged and is lost") }
        if count > most { faults.append("\(name) is there \(count) times, and should be at most \(most) times") }
        if write.results.contains(where: { $0 != write.results[0] }) {
            faults.append("the replies to \(name) differ: \(ExtendedJSON.text(.array(write.results), .relaxed))")
        }
    }
}
