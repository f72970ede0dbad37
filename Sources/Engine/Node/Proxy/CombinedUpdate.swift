// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Model
internal import Storage

/// Updates of one partition, which are decided one after the other and share one round of Paxos or one part of a record.
///
/// Each sees what the earlier ones write. A row that several of them write is proposed once, as the last leaves it.
struct CombinedUpdate<MemberValue: Sendable>: PartitionUpdate {
    /// Gets the rows, and the least timestamp that it may write with.
    typealias Member = @Sendable (RowLookup, Int64) throws(ProxyError) -> UpdateDecision<MemberValue>

    let table: TableSchema
    let partition: [UInt8]
    let expiryTime: Int64?
    private(set) var isDeletion: Bool = true
    /// Whether the members are of one call, so that none may overtake one that `isPending`.
    private let isSequence: Bool
    /// Once the members have written so many bytes, the others wait for the next round.
    private let sizeMax: Int
    private var rows: [RowKey] = []
    private var members: [Member] = []

    init(like first: some PartitionUpdate, isSequence: Bool, on node: Node) {
        (table, partition, expiryTime, self.isSequence) = (first.table, first.partition, first.expiryTime, isSequence)
        sizeMax = min(1 << 20, node.options.writeSizeMax / 8)
    }

    mutating func add(rows: [RowKey], isDeletion: Bool, _ member: @escaping Member) {
        self.rows += rows
        self.isDeletion = self.isDeletion && isDeletion
        members.append(member)
    }

    func failure(_ error: ProxyError) -> ProxyError { error }

    func rowKeys() throws(ProxyError) -> [RowKey] {
        guard members.count > 1 else { return rows }
        var places: [TablePartition: Int] = [:]
        var distinct: [RowKey] = []
        for row in rows {
            let name = TablePartition(row.table.storageID, row.key)
            if let place = places[name] {
                distinct[place].omittedColumns = distinct[place].omittedColumns.intersection(row.omittedColumns)
            } else {
                places[name] = distinct.count
                distinct.append(row)
            }
        }
        return distinct
    }

    /// A write of a collection raises its timestamp above its rows by itself.
    func decide(_ lookup: RowLookup, timestamp: Int64) throws(ProxyError) -> UpdateDecision<[UpdateResult<MemberValue>]> {
        try decide(members[...], lookup) { _ in timestamp }
    }

    /// The next round may have the next microsecond as its ballot, so the members of a CQL table take the times up to this one.
    func decide(
        _ lookup: RowLookup,
        timestamp: Int64,
        after previous: Int64
    ) throws(ProxyError) -> UpdateDecision<[UpdateResult<MemberValue>]> {
        guard table.collection == nil else { return try decide(lookup, timestamp: timestamp) }
        let count: Int = min(members.count, max(Int(timestamp - previous), 1))
        return try decide(members.prefix(count), lookup) { timestamp - Int64(count - 1 - $0) }
    }

    /// The value has the results of the leading members, at least one.
    private func decide(
        _ members: ArraySlice<Member>,
        _ stored: RowLookup,
        timestamp: (Int) -> Int64
    ) throws(ProxyError) -> UpdateDecision<[UpdateResult<MemberValue>]> {
        var (results, written, size): ([UpdateResult<MemberValue>], WrittenRows, Int) = ([], WrittenRows(), 0)
        for member in members where size < sizeMax {
            let decision: UpdateDecision<MemberValue>
            do throws(ProxyError) {
                decision = try member(size == 0 ? stored : .overlay(stored, written), timestamp(results.count))
            } catch {
                guard results.isEmpty else { break }
                throw error
            }
            let result: UpdateResult<MemberValue> = UpdateResult(isApplied: !decision.mutation.isEmpty, value: decision.value)
            // A large value, or one that deletes more than rows, is proposed as it is and by itself.
            guard decision.mutation.count < sizeMax, written.add(decision.mutation) else {
                guard size == 0 else { break }
                return .write(decision.mutation, results + [result])
            }
            size += decision.mutation.count
            results.append(result)
            if decision.isPending, isSequence { break }
        }
        return .write(written.mutation, results)
    }
}

extension StorageProxy {
    /// `compareAndSet(boxed:)` that gives the updates of each partition one round.
    ///
    /// Those behind one that `isPending`, or that would make the round too large, fail with `largeRow(size: 0)`.
    func compareAndSet(combining updates: [CompareAndSet<Boxed>], options: UpdateOptions) async -> [CompareAndSet<Boxed>.Outcome] {
        var (combined, indices, places): ([CombinedUpdate<Boxed>], [[Int]], [TablePartition: Int]) = ([], [], [:])
        for (index, update) in updates.enumerated() {
            let partition: TablePartition = TablePartition(update.table.storageID, update.partition)
            let place: Int = places[partition] ?? combined.count
            if places.updateValue(place, forKey: partition) == nil {
                combined.append(CombinedUpdate(like: update, isSequence: true, on: node))
                indices.append([])
            }
            indices[place].append(index)
            // In an ordered call, a timestamp has the combined update's place in it, and needs the member's own.
            let offset: Int64 = options.isOrdered ? Int64(index - place) : 0
            combined[place].add(rows: update.rows, isDeletion: update.isDeletion) { (lookup, timestamp) throws(ProxyError) in
                try update.decide(lookup, timestamp: timestamp + offset)
            }
        }
        var outcomes: [CompareAndSet<Boxed>.Outcome] = Array(repeating: .failure(.largeRow(size: 0)), count: updates.count)
        let first: [CombinedUpdate<Boxed>.Outcome] = await compareAndSet(combined, options: options)
        for (members, outcome) in zip(indices, await waitingForLocks(combined, first, options: options)) {
            switch outcome {
            case .failure(let error): for index in members { outcomes[index] = .failure(error) }
            case .success(let shared):
                for (index, var result) in zip(members, shared.value) {
                    result.unconfirmed = shared.unconfirmed
                    result.shift = shared.shift
                    outcomes[index] = .success(result)
                }
            }
        }
        return outcomes
    }
}
