// SPDX-License-Identifier: Apache-2.0

/// How a vector index compares vectors.
///
/// The raw values are those of the option `similarity_function`.
package enum VectorMetric: String, Sendable, CaseIterable {
    case cosine = "COSINE"
    case euclidean = "EUCLIDEAN"
    case dotProduct = "DOT_PRODUCT"

    /// The similarity that clients see for a distance: `2 - 2 cos`, the squared Euclidean distance or the negated dot product.
    package func similarity(ofDistance distance: Double) -> Double {
        switch self {
        case .cosine: 1 - distance / 4
        case .euclidean: 1 / (1 + distance)
        case .dotProduct: (1 - distance) / 2
        }
    }
}

/// The options of a vector index, parsed.
///
/// It is an attached index on a column of type `vector<float, n>`, or one with a definition and the option `dimensions`. The extractor of
/// the latter gives at most one term: the vector, serialized as in CQL. Neither has postings.
package struct VectorIndexSettings: Hashable, Sendable {
    package static let dimensionsOption: String = "dimensions"
    package static let metricOption: String = "similarity_function"
    package static let connectionsOption: String = "maximum_node_connections"
    package static let beamWidthOption: String = "construction_beam_width"
    package static let goalOption: String = "optimize_for"
    package static let connectionsRange: ClosedRange<Int> = 1...512
    package static let beamWidthRange: ClosedRange<Int> = 1...3200

    package let dimension: Int
    package let metric: VectorMetric
    /// HNSW's M.
    package let connections: Int
    /// HNSW's efConstruction.
    package let beamWidth: Int
    /// The share of its nearest 10 vectors that a search of one graph should find.
    package let recall: Double

    /// Nil for an index of another kind.
    package init?(_ index: IndexSchema, of table: TableSchema) {
        if index.definition != nil {
            guard let count = index.options[Self.dimensionsOption].flatMap({ Int($0) }), (1...CQLType.valuesMax).contains(count)
            else { return nil }
            dimension = count
        } else {
            guard index.isAttached, case .vector(.float, let count)? = table.column(of: index)?.type else { return nil }
            dimension = count
        }
        func number(_ name: String, in range: ClosedRange<Int>) -> Int? {
            index.options[name].flatMap { Int($0) }.flatMap { range.contains($0) ? $0 : nil }
        }
        metric = index.options[Self.metricOption].flatMap { VectorMetric(rawValue: $0.uppercased()) } ?? .cosine
        connections = max(number(Self.connectionsOption, in: Self.connectionsRange) ?? 16, 2)
        beamWidth = number(Self.beamWidthOption, in: Self.beamWidthRange) ?? 100
        recall = index.options[Self.goalOption]?.uppercased() == "RECALL" ? 0.995 : 0.97
    }
}

extension TableSchema {
    package func isVectorIndex(_ index: IndexSchema) -> Bool { VectorIndexSettings(index, of: self) != nil }
}
