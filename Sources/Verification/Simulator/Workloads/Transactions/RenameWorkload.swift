// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment

/// Plain writes and transactions insert into a collection that is renamed and dropped, while a reader follows the database.
///
/// Each acknowledged insert has one event, and no write crosses a rename or a drop: the replay equals the collections.
final class RenameWorkload: Workload {
    static let name: String = "rename"
    static let collection: String = "renamed"

    private static let changesMax: Int = 8

    let sessionCount: Int = 4
    let pauseFactor: Int = 3
    let preparation: [String] = []
    private(set) var violations: [Violation] = []
    var undecided: Int { reader.isHistoryLost || changeCount == 0 || !context.keepsReceipts ? 1 : 0 }
    private let context: WorkloadContext
    private let client: CollectionClient
    private let reader: StreamReader
    private var random: SplitMix64
    private var lastID: Int64 = 0
    private var changeCount: Int = 0
    private var acknowledged: [Int64] = []

    init(_ context: WorkloadContext) {
        (self.context, client, random) = (context, CollectionClient(Self.collection, context), context.world.makeRandom())
        reader = StreamReader(nil, context)
    }

    var setupCommands: [ClientRequest] { [client.request("create")] }

    func step(_ session: Int, _ done: @escaping () -> Void) {
        if session == 0 { return reader.read(done) }
        guard reader.token != nil else { return done() }
        guard random.chance(0.5) else { return insert { _ in done() } }
        lastID += 1
        let (transaction, id) = (SimulatedTransaction(client, context), lastID)
        transaction.run(client.request("insert", ["documents": [["_id": .int64(id)]]])) { [self] reply in
            guard reply != nil else { return done() }
            if changeCount < Self.changesMax || context.isCheckingProgress, random.chance(0.3) { changeCatalog() }
            context.world.after(UInt64(random.pick(0...5000)) * 1000) { [self] in
                transaction.commit { [self] in
                    if transaction.returned != nil { acknowledged.append(id) }
                    done()
                }
            }
        }
    }

    /// `done` gets the `_id` if the insert was acknowledged.
    private func insert(_ done: @escaping (Int64?) -> Void) {
        lastID += 1
        context.send(client.request("insert", ["documents": [["_id": .int64(lastID)]]])) { [self, id = lastID] outcome in
            guard outcome.answer?.reply?.isSuccess == true else { return done(nil) }
            acknowledged.append(id)
            done(id)
        }
    }

    /// Each rename has a target of its own, which keeps the evidence.
    private func changeCatalog() {
        changeCount += 1
        let source = "\(ReplicationChanges.keyspace).\(client.collection)"
        let rename: Document = ["renameCollection": .string(source), "to": .string("\(source)\(changeCount)"), "$db": "admin"]
        context.send(random.chance(0.3) ? client.request("drop") : ClientRequest(command: rename)) { _ in }
    }

    func finish(_ done: @escaping () -> Void) {
        guard reader.token != nil else { return done() }
        insert { [self] id in
            guard let id else { return context.world.after(200 * SimulatedTime.millisecond) { [self] in finish(done) } }
            // The database's stream also has the events of other workloads, with the same keys.
            let name = Value.string(client.collection)
            reader.read(through: { $0.eventKey == id && $0["ns"]?.asDocument?["coll"] == name }) { [self] in
                violations = reader.faults.map(violation)
                if reader.isHistoryLost || !context.keepsReceipts { done() } else { check(done) }
            }
        }
    }

    private func check(_ done: @escaping () -> Void) {
        var (replay, counts): ([String: [Int64]], [Int64: Int]) = ([:], [:])
        for event in reader.events {
            guard let name = event["ns"]?.asDocument?["coll"]?.asString, name.hasPrefix(client.collection) else { continue }
            if let id = event.eventKey {
                replay[name, default: []].append(id)
                counts[id, default: 0] += 1
            } else if let ids = replay.removeValue(forKey: name), let target = event["to"]?.asDocument?["coll"]?.asString {
                replay[target] = ids
            }
        }
        violations += acknowledged.filter { counts[$0] != 1 }.map { violation("insert \($0) has \(counts[$0] ?? 0) events") }
        inSequence(changeCount + 1) { [self] index, next in
            let name = client.collection + (index == 0 ? "" : "\(index)")
            context.insist(CollectionClient(name, context).request("find", ["batchSize": 1_000_000])) { [self] answer in
                let stored = Set((answer.reply?.found ?? []).compactMap { $0.integer("_id") })
                let differing = stored.symmetricDifference(replay[name] ?? []).sorted()
                if !differing.isEmpty {
                    violations.append(violation("\(name) and the replay of its events differ in \(differing)"))
                }
                next()
            }
        } done: {
            done()
        }
    }
}
