// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage

/// Reads and sends the rows on this node's disk, whoever owns them.
extension ClusterMember {
    func request(_ bounds: KeyBounds, of table: TableSchema, rowsMax: Int, now: Int64? = nil) -> ReadRequest {
        ReadRequest(
            storageID: table.storageID,
            bounds: bounds,
            wantsStatic: false,
            rowsMax: rowsMax,
            bytesMax: 64 << 10,
            now: now ?? node.environment.clock.secondsSinceEpoch(),
            timeout: coordinator.options.rangeTimeout / 1000
        )
    }

    func readLocally(_ bounds: KeyBounds, of table: TableSchema, rowsMax: Int, now: Int64? = nil) async throws -> ReadAnswer.Data? {
        let request = request(bounds, of: table, rowsMax: rowsMax, now: now)
        return try await completion { coordinator.replica.read(request, .own, done: $0) }.get().data
    }

    /// The next entries of a range as a mutation, and the key after which to go on, if any; nil if there are no more.
    func page(
        of table: TableSchema,
        in range: TokenRange,
        after key: [UInt8]? = nil,
        rowsMax: Int
    ) async throws -> (mutation: [UInt8], last: [UInt8]?)? {
        let all = KeyBounds(range)
        var last = key
        repeat {
            let bounds = KeyBounds(lower: last.map { $0 + [0] } ?? all.lower, upper: all.upper)
            guard let data = try await readLocally(bounds, of: table, rowsMax: rowsMax) else { break }
            last = data.horizon.flatMap { key in key.withView { Key.token(of: $0) } <= range.last ? key : nil }
            if !data.mutation.isEmpty { return (data.mutation, last) }
        } while last != nil
        return nil
    }

    /// What cannot be read counts as rows.
    func hasRows(of table: TableSchema, in ranges: [TokenRange]) async -> Bool {
        do {
            for range in ranges where try await page(of: table, in: range, rowsMax: 1) != nil { return true }
            return false
        } catch {
            return true
        }
    }

    /// Writes this node's rows of some ranges to all their replicas, with their original timestamps.
    func sendRows(of table: TableSchema, in ranges: [TokenRange]) async throws {
        let view = coordinator.view
        let flow = BulkFlow(in: coordinator.messenger.bulk, windowMin: 1)
        for part in ranges.flatMap({ view.placement(of: table.keyspace)?.map.ranges(in: $0) ?? [] }) {
            let replicas = (part.replicas.natural + part.replicas.pending).filter { $0 != id }
            var last: [UInt8]?
            while !replicas.isEmpty, let page = try await page(of: table, in: part.range, after: last, rowsMax: 500) {
                let (count, failure): (Int, RequestFailure?) = await completion { done in
                    coordinator.deliver(page.mutation, to: replicas, owner: node.shards[0], flow: flow) { done(($0, $1)) }
                }
                guard count == replicas.count else { throw failure ?? RequestFailure(.unknown, "a replica does not respond") }
                guard coordinator.view.placementEpoch == view.placementEpoch else {
                    throw RequestFailure(.unknown, "the replicas have changed meanwhile")
                }
                last = page.last
                if last == nil { break }
                await throttle(page.mutation.count * count)
            }
        }
    }

    func throttle(_ byteCount: Int) async {
        coordinator.messenger.bulk.charge(byteCount, at: coordinator.options.streamThroughput)
        await control.pause(nanoseconds: coordinator.messenger.bulk.delay ?? 0)
    }

    /// Whether other nodes have each of this node's entries in a range, or something newer. False if that cannot be told.
    ///
    /// - Parameter isMutual: whether this node must also have all of theirs.
    func areRows(of table: TableSchema, in range: TokenRange, containedIn others: [NodeID], isMutual: Bool = false) async -> Bool {
        var bounds = KeyBounds(range)
        var mismatchCount = 0
        let nodes = [id] + others
        while !isStopped {
            let read = request(bounds, of: table, rowsMax: 500)
            let timeout = coordinator.options.rangeTimeout
            let answers: [NodeID: ReadAnswer] = await completion {
                coordinator.messenger.ask(
                    nodes,
                    read,
                    in: coordinator.view,
                    owner: node.shards[0],
                    timeout: timeout,
                    done: $0
                )
            }
            let run = ReplicaRead.Run(bounds: bounds, now: read.now)
            let pages = nodes.compactMap { id -> (id: NodeID, data: ReadAnswer.Data)? in
                guard let answer = answers[id], (try? read.check(answer)) != nil else { return nil }
                return answer.data.map { (id, $0) }
            }
            guard pages.count == nodes.count, let merged = try? AnswerMerge.merge(pages, run, table) else { break }
            if merged.repairs.contains(where: { isMutual || $0.id != id }) {
                // Between two owners, a write may be on its way.
                mismatchCount += 1
                guard isMutual, mismatchCount < 3 else { break }
                continue
            }
            mismatchCount = 0
            guard let last = merged.horizon, last.withView({ Key.token(of: $0) }) <= range.last else { return true }
            bounds = KeyBounds(lower: last + [0], upper: bounds.upper)
            await throttle(pages.dropFirst().reduce(0) { $0 + $1.data.mutation.count })
        }
        return false
    }

    /// In microseconds since 1970, rounded up.
    var foundedAt: Int64 { Int64(group.metadata.foundingTime + 1) * 1_000_000 }

    /// Whether other replicas have no trace of a quarter of a sample of this node's live rows.
    ///
    /// Rows from before the cluster get a sample of their own, because later ones may far outnumber them.
    func replicasLackRows(of table: TableSchema, in ranges: [TokenRange]) async throws -> Bool {
        // Most rows of hidden tables are short-lived, so the other tables of the keyspace decide for them.
        if table.name.hasPrefix("$") {
            for other in node.schema.tables where other.keyspace == table.keyspace && !other.name.hasPrefix("$") {
                if try await replicasLackRows(of: other, in: ranges) { return true }
            }
            return false
        }
        if try await replicasLackRows(of: table, in: ranges, writtenBefore: .max, among: 4) { return true }
        return try await replicasLackRows(of: table, in: ranges, writtenBefore: foundedAt, among: 500)
    }

    /// - Parameter rowsMax: how many rows of each range are searched for the sample.
    private func replicasLackRows(
        of table: TableSchema,
        in ranges: [TokenRange],
        writtenBefore limit: Int64,
        among rowsMax: Int
    ) async throws -> Bool {
        let view = coordinator.view
        var sampled = 0
        var missing = 0
        for part in ranges.flatMap({ view.placement(of: table.keyspace)?.map.ranges(in: $0) ?? [] }) where sampled < 100 {
            let replicas = part.replicas.natural.filter { $0 != id }
            guard !replicas.isEmpty, let page = try await page(of: table, in: part.range, rowsMax: rowsMax) else { continue }
            var keys: [[UInt8]] = []
            try MutationReader.forEachEntry(of: page.mutation) { (_, key, value) throws(MalformedBytes) in
                guard value[0] & (EntryHeader.marker | EntryHeader.partitionDeletion) == 0 else { return }
                var row = try RowFragment(value)
                let timestamp = try row.nextCell()?.timestamp ?? row.liveness?.timestamp ?? .max
                if timestamp < limit { keys.append(key.array) }
            }
            for key in keys.suffix(4) {
                let bounds = KeyBounds(lower: key, upper: key + [0])
                guard try await readLocally(bounds, of: table, rowsMax: 1)?.rowCount == 1 else { continue }
                let read = request(bounds, of: table, rowsMax: 1)
                let timeout = coordinator.options.rangeTimeout
                let rows: [NodeID: ReadAnswer] = await completion {
                    coordinator.messenger.ask(replicas, read, in: view, owner: node.shards[0], timeout: timeout, done: $0)
                }
                guard rows.count == replicas.count else { throw RequestFailure(.unknown, "a replica does not respond") }
                sampled += 1
                if rows.values.contains(where: { $0.data?.mutation.isEmpty == true }) { missing += 1 }
            }
        }
        return missing > 0 && missing * 4 >= sampled
    }
}
