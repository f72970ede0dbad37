// SPDX-License-Identifier: Apache-2.0

/// What a table records about earlier tables and columns of the same names.
///
/// Statements neither set nor show it. It is stored as options, from feature level 5 (docs/internals/formats/node.md).
package struct TableLineage: Hashable, Sendable {
    /// The nodes that were absent when the table was created or truncated, and so may still write to its predecessor.
    ///
    /// The keys are host ids, and the values the time of that change, in microseconds since 1970.
    package var absentNodes: [UUID: Int64] = [:]
    /// The first type that each column name had, where the table's columns and dropped columns no longer show it.
    package var firstTypes: [String: CQLType] = [:]
    /// Whether a view pads the values of its partition key (`CQLType.padded`). Views of releases before 0.4.0 do not.
    package var padsKeys: Bool = false
    /// Whether a view's rows have a `Liveness.rank`. Earlier releases cannot read those, so this is stored as schema format 9.
    package var ranksTies: Bool = false

    package init() {}

    /// Bounds `firstTypes` where a table is recreated with ever new column names.
    private static let vanishedNamesMax: Int = 256

    var options: [(name: String, value: TableOptions.Value)] {
        var options: [(name: String, value: TableOptions.Value)] = []
        if !absentNodes.isEmpty {
            options.append(("absent_nodes", .map(Dictionary(uniqueKeysWithValues: absentNodes.map { ("\($0)", "\($1)") }))))
        }
        if !firstTypes.isEmpty { options.append(("first_types", .map(firstTypes.mapValues(\.description)))) }
        if padsKeys { options.append(("pads_keys", .boolean(true))) }
        return options
    }

    mutating func read(_ name: String, _ value: TableOptions.Value) {
        switch (name, value) {
        case ("absent_nodes", .map(let times)):
            for (host, time) in times {
                if let id = UUID(host) { absentNodes[id] = Int64(time) }
            }
        case ("first_types", .map(let types)): firstTypes = types.compactMapValues { CQLType(parsing: $0) }
        case ("pads_keys", .boolean(let flag)): padsKeys = flag
        default: break
        }
    }

    /// Sets `firstTypes` for a table that follows `predecessor` under its name.
    package mutating func inheritTypes(of predecessor: TableSchema, for table: TableSchema) {
        let known = predecessor.latestTypes.merging(predecessor.options.lineage.firstTypes) { $1 }
        let shown = table.latestTypes
        firstTypes = known.filter { shown[$0.key]?.reads(valuesOf: $0.value) != true }.mapValues(\.withoutUserTypes)
        for name in firstTypes.keys.filter({ shown[$0] == nil }).sorted().dropFirst(Self.vanishedNamesMax) {
            firstTypes[name] = nil
        }
    }
}

extension TableSchema {
    fileprivate var latestTypes: [String: CQLType] {
        Dictionary(droppedColumns.map { ($0.name, $0.type) } + columns.map { ($0.name, $0.type) }) { $1 }
    }

    /// The same table with an edited lineage.
    package func changingLineage(_ edit: (inout TableLineage) -> Void) -> TableSchema {
        var changed = options
        edit(&changed.lineage)
        return changed.lineage == options.lineage ? self : changing(options: changed)
    }
}
