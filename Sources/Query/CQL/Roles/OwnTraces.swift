// SPDX-License-Identifier: Apache-2.0

internal import Access
internal import Bytes
internal import CQLProtocol
internal import Model

/// Lets a role read the traces of its own requests without a grant, as drivers and `TRACING ON` need.
///
/// A trace's id ends with bits of its role's id, so every node can tell the owner from the key alone.
struct OwnTraces {
    /// The bits of a timeuuid's node field below the multicast bit.
    private static let mask: UInt64 = 1 << 40 - 1

    private let mark: UInt64

    /// Nil without a login.
    init?(_ caller: Caller) {
        guard let login = caller.principal.login else { return nil }
        mark = login.id.low & Self.mask
    }

    /// The low half of a new trace's id.
    func marking(_ random: UInt64) -> UInt64 { random & ~Self.mask | mark }

    /// Whether the statement reads nothing but traces of this role.
    func cover(_ statement: PreparedStatement, _ parameters: QueryParameters, _ processor: QueryProcessor) throws(CQLError) -> Bool
    {
        // A paging state is the client's to forge, and a trace has only a few rows.
        guard case .select(let plan) = statement.plan, plan.table.keyspace == "system_traces", parameters.pagingState == nil,
            let choice = plan.restrictions.partition.first
        else { return false }
        return try processor.bind(statement, parameters) { (bindings) throws(CQLError) in
            try choice.values(plan.table.partitionKey, bindings).joined().allSatisfy { id in
                id.withView { UUID($0) }.map { $0.low & Self.mask } == mark
            }
        }
    }
}
