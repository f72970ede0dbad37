// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol

/// The statements of a write that reads first, each with its values.
///
/// `Bindings` are valid only during the call that binds them. So the statements of a BATCH message are bound one at a time, in
/// every pass over them.
struct BoundWrites {
    typealias Visitor = (WritePlan, borrowing Bindings) throws(CQLError) -> Void

    let plans: [WritePlan]
    /// Calls the visitor with each statement, in order.
    let forEach: (Visitor) throws(CQLError) -> Void

    init(plans: [WritePlan], forEach: @escaping (Visitor) throws(CQLError) -> Void) {
        (self.plans, self.forEach) = (plans, forEach)
    }

    /// Statements that are bound already.
    init(_ writes: [(plan: WritePlan, bindings: Bindings)]) {
        plans = writes.map(\.plan)
        forEach = { (visit) throws(CQLError) in
            for (plan, bindings) in writes { try visit(plan, bindings) }
        }
    }

    /// Statements with values of their own.
    ///
    /// `times` has the time of each one's functions, in microseconds since 1970.
    init(_ parts: [SpreadWrites.Part], times: [Int64], timestamp: Int64, nowInSeconds: Int32?, _ processor: QueryProcessor) {
        plans = parts.map(\.plan)
        // All statements and passes judge expiry by the same time.
        let now: Int64 = processor.clock.next()
        forEach = { (visit) throws(CQLError) in
            for (part, time) in zip(parts, times) {
                try part.bind(processor, timestamp: timestamp, nowInSeconds: nowInSeconds, time: now) {
                    (bindings) throws(CQLError) in try visit(part.plan, bindings.at(time))
                }
            }
        }
    }
}
