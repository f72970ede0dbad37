// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage
import Synchronization

/// Updates of different partitions as the parts of a record. Each part holds on any rows, and is decided when it is planned.
final class UpdateSource<Update: PartitionUpdate>: RecordSource, Sendable {
    private struct Part {
        var fragments: [[UInt8]?] = []
        var outcome: Update.Outcome?
    }

    private static var partsPerTurn: Int { 32 }
    private static var bytesPerTurn: Int { 256 << 10 }

    private let updates: [Update]
    private let rows: [[RowKey]]
    private let parts: Mutex<[Part]>

    /// - Parameter rows: the `rowKeys` of each update.
    init(_ updates: [Update], rows: [[RowKey]]) {
        self.updates = updates
        self.rows = rows
        parts = Mutex(Array(repeating: Part(), count: updates.count))
    }

    var count: Int { updates.count }
    var needsAbsence: Bool { false }
    var isDeletion: Bool { updates.allSatisfy(\.isDeletion) }

    func table(at position: Int) -> TableSchema { updates[position].table }

    func latch(at position: Int) -> Latches.Name {
        Latches.Name(table: updates[position].table.storageID, token: updates[position].partition.withView { Key.token(of: $0) })
    }

    /// An insert's size is unknown until it is decided, so a step may still be larger.
    func turnLength(of positions: ArraySlice<Int>) -> Int {
        parts.withLock { parts in
            var size: Int = 0
            for (offset, position) in positions.prefix(Self.partsPerTurn).enumerated() {
                for case let fragment? in parts[position].fragments { size += fragment.count }
                if size >= Self.bytesPerTurn { return offset + 1 }
            }
            return min(positions.count, Self.partsPerTurn)
        }
    }

    func forEachRow(at position: Int, scratch: inout ByteWriter, _ body: (TableSchema, ByteView) -> Void) {
        assert(rows[position][0].table.storageID == updates[position].table.storageID, "an update's first row is in its table")
        for row in rows[position] { row.key.withView { body(row.table, $0) } }
    }

    func holds(at position: Int, _ fragments: [[UInt8]?]) -> Bool {
        parts.withLock { $0[position].fragments = fragments }
        return true
    }

    func mutation(of positions: ArraySlice<Int>, timestamp: (Int) -> Int64) -> [UInt8] {
        var mutation: [UInt8] = []
        for position in positions {
            let fragments: [[UInt8]?] = parts.withLock { exchange(&$0[position].fragments, with: []) }
            let outcome: Update.Outcome
            do throws(Update.Failure) {
                let decision = try updates[position].decide(.rows(rows[position], fragments), timestamp: timestamp(position))
                if mutation.isEmpty { mutation = decision.mutation } else { mutation += decision.mutation }
                outcome = .success(UpdateResult(isApplied: !decision.mutation.isEmpty, value: decision.value))
            } catch {
                outcome = .failure(error)
            }
            parts.withLock { $0[position].outcome = outcome }
        }
        return mutation
    }

    /// The outcome of a part that a record has committed.
    func outcome(at position: Int, _ written: CommitEnding.Written) -> Update.Outcome {
        guard let outcome = parts.withLock({ $0[position].outcome }) else {
            invariantFailure("a part was committed without a decision")
        }
        return outcome.map { result in
            var result: UpdateResult<Update.Value> = result
            result.shift = written.shift
            result.unconfirmed = written.unconfirmed
            return result
        }
    }
}
