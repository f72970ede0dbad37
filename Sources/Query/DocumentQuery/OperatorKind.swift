// SPDX-License-Identifier: Apache-2.0

/// The kinds of operators in the query language, with the names in their tables; for tests that must cover every one.
package enum OperatorKind: CaseIterable, Sendable {
    case expression, accumulator, windowFunction, stage, fieldFilter, documentFilter, update

    package var names: [String] {
        switch self {
        case .expression: ExpressionOperator.all.keys.sorted()
        case .accumulator: AccumulatorDefinition.names.sorted()
        case .windowFunction: (WindowFunction.names + AccumulatorDefinition.names).sorted()
        case .stage: (StageTable.names + SourceStage.parsers.keys + ["$geoNear"]).sorted()
        case .fieldFilter: FilterParser.nearOperators.union(FilterParser.fieldOperators.keys).sorted()
        case .documentFilter: FilterParser.documentOperators.keys.sorted()
        case .update: (Modifier.parsers.keys + ["$rename"]).sorted()
        }
    }
}
