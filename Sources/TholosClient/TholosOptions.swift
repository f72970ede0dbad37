// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Model

/// The options of one request.
public struct TholosOptions: Sendable {
    /// How many replicas must respond.
    public enum Consistency: UInt16, Sendable {
        case any, one, two, three, quorum, all, localQuorum, eachQuorum, serial, localSerial, localOne
    }

    /// The consistency level.
    public var consistency: Consistency
    /// `serial` or `localSerial`: the replicas that decide a conditional write; nil for the server's default, `serial`.
    public var serialConsistency: Consistency?
    /// The most rows of a page.
    public var pageSize: Int
    /// Where to continue: the `pagingState` of the previous page.
    public var pagingState: [UInt8]?
    /// Whether the request may be retried when its outcome is unknown.
    ///
    /// By default, only `SELECT` is.
    public var isIdempotent: Bool?

    /// Creates options; see the properties.
    public init(
        consistency: Consistency = .localOne,
        pageSize: Int = 5000,
        pagingState: [UInt8]? = nil,
        isIdempotent: Bool? = nil,
        serialConsistency: Consistency? = nil
    ) {
        self.serialConsistency = serialConsistency
        self.consistency = consistency
        self.pageSize = pageSize
        self.pagingState = pagingState
        self.isIdempotent = isIdempotent
    }

    func parameters(_ values: BoundValues) throws(TholosError) -> QueryParameters {
        guard pageSize > 0 else { throw TholosError(.invalidArgument, "pageSize: expected 1 or more, got \(pageSize)") }
        if let serialConsistency, serialConsistency != .serial, serialConsistency != .localSerial {
            throw TholosError(.invalidArgument, "serialConsistency: expected serial or localSerial, got \(serialConsistency)")
        }
        return QueryParameters(
            consistency: Model.Consistency(rawValue: consistency.rawValue) ?? .localOne,
            serialConsistency: serialConsistency.flatMap { Model.Consistency(rawValue: $0.rawValue) },
            values: values,
            pageSize: Int32(clamping: pageSize),
            pagingState: pagingState
        )
    }
}
