// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Cluster
internal import Environment
internal import Model
internal import Node

/// A compare-and-set of one row that is safe to repeat: the steps of the protocols for claims and pins.
struct RowUpdate<Value: Sendable>: Sendable {
    let row: RowKey
    /// A row in the same partition whose latch orders the update, if that is not `row`.
    var orderedBy: RowKey?
    /// Of what is written, in seconds; 0 keeps it.
    var lifetime: UInt32 = 0
    /// Whether it is a step of a deletion, which a full disk accepts.
    var isDeletion: Bool = false
    /// Whether it is one of the rows in a session's partition. One call of `perform` updates all those in one compare-and-set.
    var isOfSession: Bool = false
    /// Gets the row, and the version that a write would give it.
    let decide: @Sendable (DocumentRow, Int64) throws(DocumentError) -> (DocumentChange.Effect, Value)

    /// The value of the compare-and-set.
    fileprivate final class Box: Sendable {
        let result: Result<[Value], DocumentError>

        init(_ result: Result<[Value], DocumentError>) { self.result = result }
    }

    /// - Parameter updates: of different rows, which have the same partition and `orderedBy`.
    fileprivate static func compareAndSet(_ updates: [RowUpdate]) -> CompareAndSet<StorageProxy.Boxed> {
        let rows: [RowKey] = updates.map(\.row)
        return CompareAndSet(updates[0].orderedBy.map { [$0] + rows } ?? rows, isDeletion: updates[0].isDeletion) {
            fragments,
            timestamp in
            do throws(DocumentError) {
                var mutation = RowMutation(timestamp: timestamp)
                var (values, isChanged): ([Value], Bool) = ([], false)
                for (update, fragment) in zip(updates, fragments.suffix(updates.count)) {
                    let (effect, value) = try update.decide(try DocumentRow(fragment), timestamp)
                    values.append(value)
                    switch effect {
                    case .keep: continue
                    case .put(let document):
                        mutation.put(document, at: update.row.key, in: update.row.table, lifetime: update.lifetime)
                    case .delete: mutation.delete(at: update.row.key, in: update.row.table)
                    }
                    isChanged = true
                }
                return isChanged ? .write(mutation.bytes, Box(.success(values))) : .keep(Box(.success(values)))
            } catch {
                return .keep(Box(.failure(error)))
            }
        }
    }
}

extension ProxyError {
    /// Whether the collection has gained an index or lost a table since the write was planned.
    var isOfOldSchema: Bool { kind == .staleSchema || kind == .tableDropped }

    /// Throws unless a write of documents that failed so is to be tried again.
    ///
    /// - Parameter hasAttempt: whether a receipt keeps it from being applied twice.
    func checkRepeatable(failures: Int, hasAttempt: Bool) throws(DocumentError) {
        guard !mayHaveWritten || hasAttempt else { throw DocumentError(.hostUnreachable, description) }
        guard isOfOldSchema || isWorthRepeating(failures: failures) else { throw DocumentError(self) }
    }
}

extension Operation {
    /// An id for writes that only this node repeats; nil on a lone node, where no outcome stays open.
    func newInternalRetry() -> RetryID? {
        guard runtime.needsReceipts else { return nil }
        return RetryID(session: UUID(random: runtime.random.next(), runtime.random.next()), number: Attempt.internalNumber)
    }

    /// Throws unless the changes of a record whose outcome is unknown may be tried again, which their receipts make safe.
    ///
    /// On a lone node such a record keeps its latches, so a repetition could only wait for them.
    func checkRepeatable(record error: ProxyError, hasAttempt: Bool) throws(DocumentError) {
        try error.checkRepeatable(failures: runtime.needsReceipts ? 1 : .max, hasAttempt: hasAttempt)
    }

    /// For writes of documents.
    var updateOptions: UpdateOptions {
        var options: UpdateOptions = UpdateOptions()
        // A command waits only once for a write concern that is not met.
        options.commit = commitLevel == .all && writeConcernError != nil ? .quorum : commitLevel
        options.commitTimeout = commitTimeout
        options.durable = isDurable
        options.fencesIndexes = true
        return options
    }

    /// Runs updates of one database together, and repeats those whose outcome is open.
    func perform<Value>(
        _ updates: [RowUpdate<Value>],
        obeysWriteConcern: Bool = false,
        needsSync: Bool = false
    ) async throws(DocumentError) -> [Value] {
        var options: UpdateOptions = obeysWriteConcern ? updateOptions : UpdateOptions()
        options.fencesIndexes = false
        options.durable = isDurable || needsSync
        var values = [Value?](repeating: nil, count: updates.count)
        var open: [[Int]] = updates.indices.compactMap { updates[$0].isOfSession ? nil : [$0] }
        if open.count < updates.count { open.append(updates.indices.filter { updates[$0].isOfSession }) }
        var failures = 0
        while !open.isEmpty {
            if failures > 0 { try await backOff(attempt: failures) }
            failures += 1
            let steps: [CompareAndSet<StorageProxy.Boxed>] = open.map { RowUpdate.compareAndSet($0.map { updates[$0] }) }
            for (indices, outcome) in zip(open, await proxy.compareAndSet(boxed: steps, options: options)) {
                switch outcome {
                case .success(let update):
                    if obeysWriteConcern, let error = update.unconfirmed { note(unconfirmed: error) }
                    let decided: [Value] = try unsafeDowncast(update.value as AnyObject, to: RowUpdate<Value>.Box.self).result.get()
                    for (index, value) in zip(indices, decided) { values[index] = .some(value) }
                case .failure(let error):
                    guard error.isWorthRepeatingStep(failures: failures) else { throw DocumentError(error) }
                }
            }
            open.removeAll { values[$0[0]] != nil }
        }
        return values.compactMap { $0 }
    }

    func perform<Value>(_ update: RowUpdate<Value>) async throws(DocumentError) -> Value { try await perform([update])[0] }
}
