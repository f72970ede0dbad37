// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Model
internal import Storage

/// The rules of `CREATE INDEX` on a vector column, in Cassandra's words where it has them.
enum VectorIndexOptions {
    private typealias Settings = VectorIndexSettings

    /// ScyllaDB's class, which is taken for a storage-attached index.
    static let scyllaClass: String = "vector_index"
    static let names: Set<String> = [
        Settings.metricOption, Settings.connectionsOption, Settings.beamWidthOption, Settings.goalOption,
    ]

    /// Checks a definition that may or may not be on a vector.
    ///
    /// - Parameter implementation: the class, if it is that of a storage-attached index.
    static func check(_ options: [String: String], on column: ColumnSchema, implementation: String?) throws(CQLError) {
        guard case .vector(let element, let dimension) = column.type else {
            if implementation?.lowercased() == scyllaClass {
                throw .invalid("A \(scyllaClass) needs a column of type vector<float, n>; \(column.name) is of type \(column.type)")
            }
            guard names.isDisjoint(with: options.keys) else { throw .invalid("CQL type \(column.type) cannot have vector options") }
            return
        }
        guard implementation != nil else {
            throw .invalid("The vector column \(column.name) needs a storage-attached index: add USING 'sai'")
        }
        guard element == .float else { throw .invalid("SAI ANN indexes are only allowed on vector columns with float elements") }
        guard column.kind == .regular else {
            throw .invalid(
                "A vector index on a static or primary key column (\(column.name)) is not supported; use a regular column"
            )
        }
        try checkChoice(options, Settings.metricOption, VectorMetric.allCases.map(\.rawValue), "Similarity function")
        try checkChoice(options, Settings.goalOption, ["LATENCY", "RECALL"], "optimize_for value")
        try checkNumber(options, Settings.connectionsOption, Settings.connectionsRange, "Maximum number of connections")
        try checkNumber(options, Settings.beamWidthOption, Settings.beamWidthRange, "Construction beam width")
        if dimension == 1, options[Settings.metricOption]?.uppercased() ?? "COSINE" == "COSINE" {
            throw .invalid("Cosine similarity is not supported for single-dimension vectors")
        }
    }

    /// Refuses a row to be written whose vector an index could not find.
    static func check(row: ByteView, of table: TableSchema) throws(CQLError) {
        for index in table.indexes {
            guard let settings = VectorIndexSettings(index, of: table), var fragment = try? RowFragment(row) else { continue }
            while let cell = try? fragment.nextCell() {
                guard cell.column == index.column, cell.flags.hasValue, let column = table.column(of: index) else { continue }
                try settings.requireIndexable(cell.value, of: column.name)
            }
        }
    }

    private static func checkChoice(
        _ options: [String: String],
        _ name: String,
        _ choices: [String],
        _ title: String
    ) throws(CQLError) {
        guard let value = options[name], !choices.contains(value.uppercased()) else { return }
        throw .invalid("\(title) \(value) was not recognized. Valid values of \(name) are: \(choices.joined(separator: ", "))")
    }

    private static func checkNumber(
        _ options: [String: String],
        _ name: String,
        _ range: ClosedRange<Int>,
        _ title: String
    ) throws(CQLError) {
        guard let value = options[name] else { return }
        guard let number = Int(value) else { throw .invalid("\(title) \(value) is not a valid integer (\(name))") }
        guard range.contains(number) else {
            throw .invalid("\(title) cannot be <= 0 or > \(range.upperBound), was \(number) (\(name))")
        }
    }
}

extension VectorIndexSettings {
    /// Refuses a vector that has no distance from others.
    func requireIndexable(_ vector: ByteView, of column: String) throws(CQLError) {
        guard distance(vector, vector) == nil else { return }
        guard vector.count == 4 * dimension else {
            throw .invalid("The vector for \(column) has \(vector.count) bytes; expected \(dimension) floats")
        }
        for place in 0..<dimension {
            let element: Float = Float(bitPattern: vector.loadBigEndian(4 * place, as: UInt32.self))
            guard element.isFinite else {
                throw .invalid("non-finite value at vector[\(place)]=\(element) of the indexed column \(column)")
            }
        }
        throw .invalid("Zero vectors cannot be indexed or queried with cosine similarity (column \(column))")
    }
}
