// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment

/// Writers insert into a capped collection, and two readers tail it on any node.
///
/// All cursors show one order, which fits the times, and skip no document. In the end the collection has exactly the last ones.
final class CappedWorkload: Workload {
    static let name: String = "capped"

    private static let countMax: Int = 8

    private struct Tail {
        let id: Int64
        let machine: Machine
        let last: Int?
    }

    let sessionCount: Int = 4
    let pauseFactor: Int = 3
    let preparation: [String] = []
    var violations: [Violation] { context.keepsReceipts ? faults.map(violation) : [] }
    var undecided: Int { context.keepsReceipts && successors.count > Self.countMax ? 0 : 1 }
    private let context: WorkloadContext
    private let client: CollectionClient
    private var random: SplitMix64
    private var faults: [String] = []
    /// By `_id`. One that was not acknowledged has returned at `.max`.
    private var inserts: [(called: UInt64, returned: UInt64)] = []
    /// The first sessions read, and the others write.
    private var tails: [Tail?] = [nil, nil]
    /// For each document, the one that a cursor gave next.
    private var successors: [Int: Int] = [:]

    init(_ context: WorkloadContext) {
        (self.context, client, random) = (context, CollectionClient("capped", context), context.world.makeRandom())
    }

    var setupCommands: [ClientRequest] {
        [client.request("create", ["capped": true, "size": 1_000_000, "max": .integer(Self.countMax)])]
    }

    func step(_ session: Int, _ done: @escaping () -> Void) {
        if session < tails.count { return read(session, done) }
        let id = inserts.count
        inserts.append((context.now, .max))
        let request = client.request("insert", ["documents": [["_id": .integer(id)]]], isRetryable: random.chance(0.5))
        context.send(request) { [self] outcome in
            if outcome.answer?.reply?.isSuccess == true { inserts[id].returned = context.now }
            done()
        }
    }

    private func read(_ index: Int, _ done: @escaping () -> Void) {
        let tail = random.chance(0.1) ? nil : tails[index]
        let (machine, size) = (tail?.machine ?? context.coordinator(), Value.integer([1, 100][random.pick(0...1)]))
        let request =
            tail.map { client.getMore($0.id, ["batchSize": size, "maxTimeMS": 100]) }
            ?? client.request("find", ["tailable": true, "awaitData": true, "batchSize": size])
        context.send(request, to: machine) { [self] outcome in
            defer { done() }
            tails[index] = nil
            guard let reply = outcome.answer?.reply else { return }
            let last = note(reply.batch, after: tail?.last)
            tails[index] = reply.cursorID.map { Tail(id: $0, machine: machine, last: last) }
        }
    }

    /// Records the documents of one cursor, and returns the last.
    private func note(_ documents: [Document], after previous: Int?) -> Int? {
        var last = previous
        for id in documents.map({ Int($0.integer("_id") ?? -1) }) {
            guard inserts.indices.contains(id) else {
                faults.append("a cursor gave \(id), which nobody inserted")
                continue
            }
            if let last, let other = successors.updateValue(id, forKey: last), other != id {
                faults.append("after \(last), one cursor gave \(other) and another \(id)")
            }
            last = id
        }
        return last
    }

    func finish(_ done: @escaping () -> Void) {
        context.insist(client.request("find")) { [self] answer in
            let documents = answer.reply?.found ?? []
            let last = note(documents, after: nil)
            let acknowledged = inserts.indices.filter { inserts[$0].returned < .max }
            if !(min(acknowledged.count, Self.countMax)...Self.countMax).contains(documents.count) {
                faults.append("\(documents.count) documents are left of \(acknowledged.count), with a cap of \(Self.countMax)")
            }
            if let last, let later = acknowledged.first(where: { inserts[$0].called > inserts[last].returned }) {
                faults.append("the collection ends with \(last), and \(later) was inserted after it")
            }
            if Set(successors.values).count < successors.count { faults.append("a document has two places in the order") }
            for (first, second) in successors.sorted(by: <) {
                if inserts[second].returned < inserts[first].called {
                    faults.append("\(second) comes after \(first), and is older")
                }
                let skipped = acknowledged.first {
                    inserts[first].returned < inserts[$0].called && inserts[$0].returned < inserts[second].called
                }
                if let skipped { faults.append("a cursor has skipped \(skipped), between \(first) and \(second)") }
            }
            done()
        }
    }
}
