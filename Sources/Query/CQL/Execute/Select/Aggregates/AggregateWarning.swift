// SPDX-License-Identifier: Apache-2.0

internal import Model

/// Says that an aggregate has Cassandra's value, which is not that of SQL.
package struct AggregateWarning: Equatable {
    /// What the shell calls itself in STARTUP.
    package static let shellDriverName: String = "tholos shell"

    let reason: SQLDifference
    /// The aggregate's place in its statement.
    let index: Int

    /// Whether a warning is about behaviour that applications rely on. Their drivers would log it for each request.
    package static func isOnlyForPeople(_ text: String) -> Bool { text.hasPrefix(SQLDifference.remark) }

    func text(of aggregate: Aggregate, slots: [ColumnSchema]) -> String {
        let name = if case .column(let slot) = aggregate.argument { CQLIdentifier.quotedIfNeeded(slots[slot].name) } else { "…" }
        switch reason {
        case .wrappedSum:
            let wider: CQLType = aggregate.type == .bigint || aggregate.type == .counter ? .varint : .bigint
            return reason.warning(name, "\(aggregate.type)", "\(wider)")
        case .truncatedAverage: return reason.warning(name, "\(aggregate.type)")
        case .orderOfDurations: return reason.warning("\(aggregate.kind == .min ? "min" : "max")(\(name))")
        default: return reason.warning("\(aggregate.kind == .sum ? "sum" : "avg")(\(name))")
        }
    }
}

extension SelectPlan {
    /// `SELECT name, max(price)` seems to name the dearest item, but shows the first one. SQL refuses it.
    var ungroupedColumnWarning: String? {
        guard !aggregates.isEmpty, grouping.count < table.partitionKey.count + table.clustering.count else { return nil }
        let isOfOnePartition = isGrouped || restrictions.namesOnePartition
        for case .column(let slot) in selectors {
            let column = slots[slot]
            if isOfOnePartition, column.kind == .static || table.partitionKey.contains(where: { $0.id == column.id }) { continue }
            if grouping.contains(where: { if case .column(slot) = $0 { true } else { false } }) { continue }
            return SQLDifference.ungroupedColumn.warning(CQLIdentifier.quotedIfNeeded(column.name))
        }
        return nil
    }
}

extension SelectExecution {
    private static let aggregateWarningsMax: Int = 8

    /// Notes the finished aggregates that need a warning. A page has each warning once, however many groups it has.
    func noteAggregateWarnings() {
        for index in aggregates.indices {
            guard let reason = aggregates[index].difference else { continue }
            let warning = AggregateWarning(reason: reason, index: index)
            guard !aggregateWarnings.contains(warning),
                aggregateWarnings.count(where: { $0.reason == reason }) < Self.aggregateWarningsMax
            else { continue }
            aggregateWarnings.append(warning)
        }
    }
}
