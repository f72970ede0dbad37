// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Model
internal import Storage
import Synchronization

/// The short path of a prepared SELECT that reads one range of rows of one partition, without filters or aggregates.
///
/// It serves pages that are small and in memory. It reports no errors: a request that is invalid, too large or in need of the disk
/// is left to `SelectExecution`, which must give the same result wherever both apply.
final class PreparedSlice: Sendable {
    /// The value that a restriction gives a key column.
    private struct KeyValue {
        let expression: Expression
        let type: CQLType
        let isDescending: Bool
        /// Nil for equality.
        let comparison: Comparison?

        init(_ expression: Expression, _ column: ColumnSchema, _ comparison: Comparison? = nil) {
            self.expression = expression
            type = column.type
            isDescending = column.isDescending
            self.comparison = comparison
        }
    }

    /// The most requests that skip the short path after it has failed repeatedly.
    private static let backoffMax: Int = 63

    private let plan: SelectPlan
    private let partition: [KeyValue]
    /// The clustering prefix, then the bounds of the next column.
    private let clustering: [KeyValue]
    private let isOneRow: Bool
    private let readers: ShardReaders<SliceReader>
    private let backoff: Atomic<Int> = Atomic(0)
    private let skipsLeft: Atomic<Int> = Atomic(0)

    /// Nil for a plan of any other kind.
    init?(_ plan: SelectPlan, readerCount: Int) {
        let restrictions: Restrictions = plan.restrictions
        guard restrictions.namesOnePartition, restrictions.token.isEmpty, restrictions.filters.isEmpty, plan.indexed.isEmpty,
            plan.aggregates.isEmpty, !plan.isGrouped, !plan.isDistinct, !plan.isMerged, !plan.bindsSelectors,
            !plan.isTopK, plan.perPartitionLimit == nil, plan.timeout == nil, !plan.limitsPartitions,
            !SystemSchema.isVirtual(plan.table), !plan.decodesDecimals
        else { return nil }
        var partition: [KeyValue] = []
        for (choice, column) in zip(restrictions.partition, plan.table.partitionKey) {
            guard case .one(let expressions) = choice else { return nil }
            partition.append(KeyValue(expressions[0], column))
        }
        var clustering: [KeyValue] = []
        for choice in restrictions.clustering {
            guard case .one(let expressions) = choice.choice else { return nil }
            clustering += zip(expressions, choice.columns).map { KeyValue($0, $1) }
        }
        isOneRow = clustering.count == plan.table.clustering.count
        for slice in restrictions.slices {
            guard slice.columns.count == 1, case .compare(let comparison, let values) = slice.test else { return nil }
            clustering.append(KeyValue(values[0], slice.columns[0], comparison))
        }
        self.plan = plan
        self.partition = partition
        self.clustering = clustering
        readers = ShardReaders(count: readerCount)
    }

    func reader(onShard index: Int, _ limits: @autoclosure () -> QueryLimits) -> SliceReader {
        let place: Int = min(index, readers.count - 1)
        return readers[place] ?? readers.fill(place, with: SliceReader(plan, limits()))
    }

    // MARK: Backoff

    /// Whether to try the short path: a statement whose pages are large or on the disk would do its first work twice.
    func shouldTry() -> Bool {
        let left: Int = skipsLeft.load(ordering: .relaxed)
        if left > 0 { skipsLeft.store(left - 1, ordering: .relaxed) }
        return left == 0
    }

    func noteAttempt(succeeded: Bool) {
        let skips: Int = backoff.load(ordering: .relaxed)
        guard !succeeded || skips > 0 else { return }
        skipsLeft.store(succeeded ? 0 : skips, ordering: .relaxed)
        backoff.store(succeeded ? 0 : min(2 * skips + 1, Self.backoffMax), ordering: .relaxed)
    }

    // MARK: Binding

    /// Fills `request` as `SelectRequest` would be; false if a value is null, unset or invalid, or the range is empty.
    func bind(_ bindings: borrowing Bindings, _ parameters: QueryParametersView, into request: inout SliceRequest) -> Bool {
        guard bindPartition(bindings, &request), bindRange(bindings, &request) else { return false }
        request.remaining = .max
        if let expression = plan.limit {
            let limit: Int32? = (try? expression.evaluate(bindings))?.withView { $0.flatMap { Int32(cql: $0) } }
            guard let limit, limit > 0 else { return false }
            request.remaining = Int(limit)
        }
        request.pageSize = parameters.pageSize.map { $0 > 0 ? Int($0) : .max } ?? .max
        request.inPartition = 0
        request.skipMetadata = parameters.skipMetadata
        request.now = bindings.now
        request.functions = bindings.functions
        guard let state = parameters.pagingState else { return true }
        return resume(state, &request)
    }

    private func bindPartition(_ bindings: borrowing Bindings, _ request: inout SliceRequest) -> Bool {
        request.scratch.removeAll()
        for index in partition.indices {
            let isValid: Bool? = (try? partition[index].expression.evaluate(bindings))?.withView { value in
                guard let value, value.count <= PartitionKeyEncoding.valueSizeMax else { return false }
                if partition.count == 1 {
                    request.scratch.append(value)
                } else {
                    Key.appendCompositePart(value, to: &request.scratch)
                }
                return true
            }
            guard isValid == true else { return false }
        }
        guard request.scratch.count > 0, request.scratch.count <= PartitionKeyEncoding.valueSizeMax else { return false }
        request.lower.removeAll()
        Key.appendPartition(request.scratch.view, to: &request.lower)
        request.partitionLength = request.lower.count
        return true
    }

    /// Does what `Restrictions.endings` does, for one range.
    private func bindRange(_ bindings: borrowing Bindings, _ request: inout SliceRequest) -> Bool {
        request.lower.append(Key.clustered)
        var index: Int = 0
        while index < clustering.count, clustering[index].comparison == nil {
            guard appendComponent(index, bindings, to: &request.lower) != nil else { return false }
            index += 1
        }
        let prefixCount: Int = request.lower.count
        request.upper.removeAll()
        request.upper.append(request.lower.view)
        request.lower.append(isOneRow ? Key.endRow : Key.endBefore)
        request.upper.append((isOneRow ? Key.endRow : Key.endAfter) + 1)
        for index in index..<clustering.count {
            request.scratch.removeAll()
            guard let comparison = clustering[index].comparison, let count = appendComponent(index, bindings, to: &request.scratch),
                count > 0
            else { return false }
            let inKeyOrder: Comparison = clustering[index].isDescending ? comparison.flipped : comparison
            request.scratch.append(inKeyOrder.keyEnd)
            request.narrow(isLower: inKeyOrder.isLower, behind: prefixCount)
            // Empty values come first in the keys of a descending column too, and are in no slice of other values.
            guard clustering[index].isDescending, !clustering[index].type.hasEmptyValue else { continue }
            request.scratch.removeAll()
            request.scratch.append(Key.componentEmpty)
            request.scratch.append(Key.endAfter)
            request.narrow(isLower: true, behind: prefixCount)
        }
        return request.lower.view.compare(request.upper.view) < 0
    }

    /// Returns the length of the value; nil if it is null, unset, invalid or long.
    private func appendComponent(_ index: Int, _ bindings: borrowing Bindings, to key: inout ByteWriter) -> Int? {
        (try? clustering[index].expression.evaluate(bindings))?.withView { value in
            guard let value, value.count * clustering.count <= PartitionKeyEncoding.valueSizeMax else { return nil }
            Key.appendComponent(value, type: clustering[index].type, descending: clustering[index].isDescending, to: &key)
            return value.count
        }
    }

    private func resume(_ bytes: ByteView, _ request: inout SliceRequest) -> Bool {
        guard let state = try? PagingState(bytes.array, seed: plan.pagingSeed), state.remaining > 0, state.inPartition < Int32.max
        else { return false }
        request.remaining = state.remaining
        request.inPartition = state.inPartition
        return state.lastKey.withView { key in
            guard key.compare(request.lower.view) >= 0, key.compare(request.upper.view) < 0 else { return false }
            if plan.isReversed {
                request.upper.removeAll()
                request.upper.append(key)
            } else {
                request.lower.removeAll()
                request.lower.append(key)
                request.lower.append(0)
            }
            return true
        }
    }
}

/// One page of a `PreparedSlice` with the values of a request, in memory that is reused.
struct SliceRequest: ~Copyable {
    /// The keys to read are in [lower, upper).
    var lower: ByteWriter = ByteWriter()
    var upper: ByteWriter = ByteWriter()
    var partitionLength: Int = 0
    var pageSize: Int = 0
    /// As in `PagingState`.
    var remaining: Int = 0
    var inPartition: Int = 0
    var skipMetadata: Bool = false
    /// Seconds since 1970.
    var now: Int64 = 0
    var functions: FunctionContext?
    fileprivate var scratch: ByteWriter = ByteWriter()

    var token: Model.Token { Key.token(of: lower.view) }

    /// The bytes that it holds.
    var capacity: Int { lower.capacity + upper.capacity + scratch.capacity }

    /// Replaces what follows the first `count` bytes of a bound with `scratch`, if the range shrinks by that.
    fileprivate mutating func narrow(isLower: Bool, behind count: Int) {
        if isLower, scratch.view.compare(lower.view.dropFirst(count)) > 0 {
            lower.truncate(to: count)
            lower.append(scratch.view)
        } else if !isLower, scratch.view.compare(upper.view.dropFirst(count)) < 0 {
            upper.truncate(to: count)
            upper.append(scratch.view)
        }
    }
}
