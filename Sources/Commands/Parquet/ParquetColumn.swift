// SPDX-License-Identifier: Apache-2.0

/// A column of a Parquet file, as the import reads it.
package struct ParquetColumn {
    package private(set) var field: ParquetType.Field
    /// Why it cannot be read; its values are then null.
    package private(set) var flaw: String?
    /// The meanings that are lost. Like `flaw`, each continues "the column NAME".
    package internal(set) var warnings: [String] = []
    /// The SQL for its values.
    private(set) var source: String

    init(_ field: ParquetType.Field, source: String) {
        self.field = field
        self.source = source
    }

    /// Compares DuckDB's type with the file's own schema, because DuckDB renames fields and rounds types without an error.
    ///
    /// - Parameter exported: the columns that the metadata of an export names.
    init(typeName: String, elements: [ParquetFooter.Element], exported: [ParquetType.Field], source: String) {
        let name = elements[0].name
        let type = ParquetType(typeName)
        // Another program may have changed the column and kept the metadata.
        let known = exported.first { $0.name.utf8.elementsEqual(name.utf8) && $0.type.stored == type }
        self.init(known ?? .init(name, type ?? .scalar(.null)), source: source)
        guard let type else {
            let isDeep = ParquetType(typeName, depthMax: 200) != nil
            refuse(
                isDeep
                    ? "is nested more than \(ParquetType.depthMax) levels deep" : "has the unsupported type \(typeName.prefix(200))"
            )
            return
        }
        let names = Set(elements.map(\.name))
        let scalars = type.scalars
        if let precision = elements.map(\.precision).max(), precision > ParquetType.precisionMax {
            refuse("has decimals of \(precision) digits; the limit is \(ParquetType.precisionMax)")
        } else if elements.count(where: \.isTimeInNanoseconds) > scalars.count(where: { $0 == .timeNanoseconds }) {
            refuse("has nanoseconds, which this DuckDB drops; DuckDB 2.0 reads them")
        } else if !type.records.joined().allSatisfy({ names.contains($0.name) }) {
            refuse("has fields whose names differ only in case")
        } else if elements.contains(where: \.isTimestampInNanoseconds), !scalars.contains(where: { $0.rawValue.hasSuffix("_NS") }) {
            warnings.append("has nanoseconds; timestamps keep milliseconds, and further digits are dropped")
        }
    }

    mutating func refuse(_ reason: String) {
        flaw = flaw ?? reason
        field = .init(field.name, .scalar(.null))
        source = "NULL"
    }

    /// Keeps the year, month and day of the values of these types, which count days in the Julian calendar.
    mutating func rebase(_ julian: Set<ParquetType.Scalar>) { source = ValueSQL.gregorian(source, field.type, julian: julian) }

    mutating func apply(_ arrow: ArrowField, takesDurations: Bool) {
        warnings += Set(arrow.warnings).sorted()
        let units = Set(arrow.durations.compactMap { $0?.rawValue.lowercased() })
        guard !units.isEmpty else { return }
        if takesDurations, let type = arrow.withDurations(field.type) {
            field = .init(field.name, type)
        } else {
            warnings.append("has durations, which are imported as numbers of \(units.sorted().joined(separator: " or "))")
        }
    }
}
