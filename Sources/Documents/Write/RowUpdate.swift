// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Cluster
internal import Model
internal import Node

/// A compare-and-set of one row that is safe to repeat: the steps of the protocols for claims and pins.
struct RowUpdate<Value: Sendable>: Sendable {
    let row: RowKey
    /// A row in the same partition whose Paxos state orders the update, if that is not `row`.
    var orderedBy: RowKey?
    /// Of what is written, in seconds; 0 keeps it.
    var lifetime: UInt32 = 0
    /// Whether it is a step of a deletion, which a full disk accepts.
    var isDeletion: Bool = false
    /// Gets the row, and the version that a write would give it.
    let decide: @Sendable (DocumentRow, Int64) throws(DocumentError) -> (DocumentChange.Effect, Value)

    /// The value of the compare-and-set.
    fileprivate final class Box: Sendable {
        let result: Result<Value, DocumentError>

        init(_ result: Result<Value, DocumentError>) { self.result = result }
    }

    fileprivate var compareAndSet: CompareAndSet<StorageProxy.Boxed> {
        CompareAndSet(orderedBy.map { [$0, row] } ?? [row], isDeletion: isDeletion) { fragments, timestamp in
            do throws(DocumentError) {
                let (effect, value) = try decide(try DocumentRow(fragments[fragments.count - 1]), timestamp)
                var mutation = RowMutation(timestamp: timestamp)
                switch effect {
                case .keep: return .keep(Box(.success(value)))
                case .put(let document): mutation.put(document, at: row.key, in: row.table, lifetime: lifetime)
                case .delete: mutation.delete(at: row.key, in: row.table)
                }
                return .write(mutation.bytes, Box(.success(value)))
            } catch {
                return .keep(Box(.failure(error)))
            }
        }
    }
}

extension ProxyError {
    /// Whether a compare-and-set that failed so for the `failures`th time is worth repeating, if that is safe.
    ///
    /// Contention leaves outcomes open at once, so those get many tries; a timeout has taken seconds.
    func isWorthRepeating(failures: Int) -> Bool {
        if case .paxos(.unknown) = self { return failures < 16 }
        return (kind == .timeout || mayHaveWritten) && failures < 3
    }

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
    func perform<Value>(_ updates: [RowUpdate<Value>]) async throws(DocumentError) -> [Value] {
        var values = [Value?](repeating: nil, count: updates.count)
        var open = Array(updates.indices)
        var failures = 0
        while !open.isEmpty {
            if failures > 0 { try await backOff(attempt: failures) }
            failures += 1
            let outcomes = await proxy.compareAndSet(boxed: open.map { updates[$0].compareAndSet }, options: UpdateOptions())
            for (index, outcome) in zip(open, outcomes) {
                switch outcome {
                case .success(let update):
                    values[index] = .some(try unsafeDowncast(update.value as AnyObject, to: RowUpdate<Value>.Box.self).result.get())
                case .failure(let error): guard error.isWorthRepeating(failures: failures) else { throw DocumentError(error) }
                }
            }
            open.removeAll { values[$0] != nil }
        }
        return values.compactMap { $0 }
    }

    func perform<Value>(_ update: RowUpdate<Value>) async throws(DocumentError) -> Value { try await perform([update])[0] }
}
