// SPDX-License-Identifier: Apache-2.0

internal import ColumnCodec
internal import Model

extension TableLayout {
    /// Later columns are stored as strings, so that the layout stays small after many `ALTER`s.
    private static var columnIDMax: UInt32 { 1 << 16 }

    init(_ table: TableSchema) {
        self.init()
        let isCollection: Bool = table.collection != nil
        if table.partitionKey.count == 1 { partitionKey = isCollection ? .orderedKeys : Form(table.partitionKey[0].type) }
        clustering = table.clustering.map { Form(inKey: $0.type, isDescending: $0.isDescending) }
        cells = Array(repeating: .bytes, count: Int(min(table.nextColumnID, Self.columnIDMax)))
        for column in table.statics + table.regulars where column.id < cells.count {
            let ofDocuments: [String: Form] = isCollection ? ["doc": .document, "origin": .attempt, "position": .int8] : [:]
            cells[Int(column.id)] = ofDocuments[column.name] ?? Form(column.type)
        }
        for index in table.indexes {
            let form: Form? = table.column(of: index).map { Form(inKey: $0.type, isDescending: false) }
            terms[index.id] = index.definition == nil ? form : .orderedKeys
        }
    }
}

extension TableLayout.Form {
    /// That of a cell's value. The cells of a list or a map have one element each.
    fileprivate init(_ type: CQLType) {
        switch type {
        case .boolean, .tinyint: self = .int1
        case .smallint: self = .int2
        case .int, .date, .inet: self = .int4
        case .bigint, .time, .timestamp: self = .int8
        case .float: self = .float
        case .double: self = .double
        case .uuid: self = .uuid
        case .timeuuid: self = .timeUUID
        case .list(let element, frozen: false), .map(_, let element, frozen: false): self.init(element.frozen)
        default: self = .bytes
        }
    }

    /// That of an ordered encoding, in which floating-point numbers are no decimals and a time UUID begins with its time.
    fileprivate init(inKey type: CQLType, isDescending: Bool) {
        switch type {
        case .text, .ascii, .blob, .inet, .duration: self = isDescending ? .descendingText : .text
        case .float: self = .int4
        case .double: self = .int8
        case .timeuuid: self = .uuid
        default: self.init(type.frozen)
        }
    }
}
