// SPDX-License-Identifier: Apache-2.0

internal import Model

/// What decides whether a read needs metering, and so whether it may take a short path.
extension SelectPlan {
    /// Whether a row of the answer can cost much more than reading it.
    static func computesRows(_ selectors: [Selector], slotCount: Int) -> Bool {
        selectors.count > 4 * slotCount + 4 || !selectors.allSatisfy(\.isCopy)
    }

    /// Whether a column is stored in the order of decimals, from which long ones are slow to decode.
    static func decodesDecimals(_ slots: [ColumnSchema]) -> Bool {
        slots.contains { $0.kind == .clustering ? $0.type.hasDecimal : $0.type.isMultiCell && $0.type.pathType?.hasDecimal == true }
    }

    /// Whether it names one value for each key column that it restricts, and these and its limit are quick to evaluate.
    var hasSimpleKeys: Bool {
        (restrictions.partition + restrictions.clustering.map(\.choice)).allSatisfy { choice in
            if case .one(let values) = choice { values.allSatisfy(\.isSimple) } else { false }
        } && limit?.isSimple != false
            && restrictions.slices.allSatisfy { slice in
                if case .compare(_, let values) = slice.test { values.allSatisfy(\.isSimple) } else { false }
            }
    }
}

extension Selector {
    fileprivate var isCopy: Bool {
        switch self {
        case .call, .cast, .part, .partTime, .constant: false
        case .field(let inner, _): inner.isCopy
        case .column, .writeTime, .timeToLive, .elementWriteTimes, .elementTimesToLive, .maxWriteTime, .fieldTime, .token,
            .livenessTime, .score, .aggregate:
            true
        }
    }
}

extension Expression {
    /// Whether its time is in proportion to its text and the request's values.
    fileprivate var isSimple: Bool {
        switch self {
        case .null, .marker, .orderedMarker: true
        case .constant(let bytes): bytes.count <= 4 << 10
        case .field(let inner, _): inner.isSimple
        case .list(let parts), .tuple(let parts), .fields(let parts, _, _): parts.allSatisfy(\.isSimple)
        case .call(.generic(let function, let types, _), let arguments):
            function != .maskDefault && types.allSatisfy(\.isOfFixedSize) && arguments.allSatisfy(\.isSimple)
        case .call(.document, _), .vector, .set, .map, .cast, .json, .jsonColumn: false
        case .call(_, let arguments): arguments.allSatisfy(\.isSimple)
        }
    }
}

extension CQLType {
    fileprivate var isOfFixedSize: Bool { !isComposed && !hasEmptyValue && self != .varint && self != .decimal }
}
