// SPDX-License-Identifier: Apache-2.0

package import Bytes
internal import Synchronization

// The binary form of schema objects, in the metadata log and in SSTables. Texts are length-prefixed
// UTF-8, numbers varints. A type is its CQL text. `formatVersion` leads, so that later forms can be
// told apart: 2 is 1 and indexes, and is written for tables that have or had some; 3 is 2 and what makes the
// table a materialized view. 4 is the definitions of the user-defined types that columns have, and then the table in one of
// the other forms: it is complete by itself. 5 says that the table has COMPACT STORAGE, and then it comes in one of the other
// forms, 4 included. 6 is the folder name and the collection definition, and then the table in one of the other forms; only in
// it may an index have a definition (docs/internals/formats/node.md).
// 7 is the column masks, and then the table in one of the other forms.
// 8 says that a drop time hides cells of a column that the table has, and then the table comes in one of the other forms.
// 9 says that the rows of a view have ranks, and then the view comes in one of the other forms.
// 10 says that a view has a negated condition or one on elements, and then the view comes in one of the other forms.

private let formatVersion: UInt8 = 1
private let indexedVersion: UInt8 = 2
private let viewVersion: UInt8 = 3
private let typesVersion: UInt8 = 4
private let compactVersion: UInt8 = 5
private let collectionVersion: UInt8 = 6
private let masksVersion: UInt8 = 7
private let dropTimesVersion: UInt8 = 8
private let ranksVersion: UInt8 = 9
private let conditionsVersion: UInt8 = 10

/// The ids of dropped columns by name. They are stored as an option, which earlier releases skip.
private let droppedIDsOption: String = "dropped_column_ids"

/// Bits of the byte that says which optional parts an index has.
private let indexHasImplementation: UInt8 = 1
private let indexHasDefinition: UInt8 = 2

/// What stands before the parts of a table.
private struct TableHead {
    /// The form that they are in.
    var version: UInt8
    /// The user-defined types that the table's columns are made of.
    var types: [String: UserType] = [:]
    var isCompact = false
    var ranksTies = false
    var folderName: String?
    var collection: [UInt8]?
    var masks: ColumnMasks = ColumnMasks()
}

extension ByteWriter {
    mutating func append(text: String) {
        append(lengthPrefixed: Array(text.utf8))
    }

    mutating func append(lengthPrefixed bytes: [UInt8]) {
        appendVarint(bytes.count)
        append(bytes)
    }

    fileprivate mutating func append(map: [String: String]) {
        appendVarint(map.count)
        for (key, value) in map.sorted(by: { $0.key < $1.key }) {
            append(text: key)
            append(text: value)
        }
    }

    /// Appends definitions of user-defined types of one keyspace, each after those that are inside of it.
    fileprivate mutating func append(types: [UserType]) {
        append(text: types.first?.keyspace ?? "")
        appendVarint(types.count)
        for type in types {
            append(text: type.name)
            appendVarint(type.fields.count)
            for field in type.fields {
                append(text: field.name)
                append(text: field.type.description)
            }
        }
    }
}

extension ByteReader {
    mutating func readText() throws(MalformedBytes) -> String {
        String(decoding: try readLengthPrefixed().buffer, as: UTF8.self)
    }

    fileprivate mutating func readMap() throws(MalformedBytes) -> [String: String] {
        var map: [String: String] = [:]
        for _ in 0..<(try readCount(max: remaining)) {
            let key = try readText()
            map[key] = try readText()
        }
        return map
    }

    fileprivate mutating func readVersion() throws(MalformedBytes) -> UInt8 {
        let version = try readByte()
        guard (formatVersion...conditionsVersion).contains(version) else {
            throw MalformedBytes(
                offset: offset - 1,
                expected: "schema format \(conditionsVersion), not \(version) of a newer Tholos"
            )
        }
        return version
    }

    fileprivate mutating func readType(_ types: [String: UserType]) throws(MalformedBytes) -> CQLType {
        let text = try readText()
        guard let type = CQLType(parsing: text, types: types) else {
            throw MalformedBytes(offset: offset, expected: "a CQL type, not '\(text)'")
        }
        return type
    }

    fileprivate mutating func readTableHead() throws(MalformedBytes) -> TableHead {
        var head = TableHead(version: try readVersion())
        if head.version == conditionsVersion { head.version = try readVersion() }
        if head.version == ranksVersion {
            head.ranksTies = true
            head.version = try readVersion()
        }
        if head.version == dropTimesVersion { head.version = try readVersion() }
        if head.version == masksVersion {
            head.masks = try ColumnMasks(from: &self)
            head.version = try readVersion()
        }
        if head.version == collectionVersion {
            head.folderName = try readText()
            head.collection = try readByte() == 0 ? nil : try readLengthPrefixed().array
            head.version = try readVersion()
        }
        if head.version == compactVersion {
            head.isCompact = true
            head.version = try readVersion()
        }
        if head.version == typesVersion {
            head.types = try readTypes().byName
            head.version = try readVersion()
        }
        guard head.version < typesVersion else {
            throw MalformedBytes(offset: offset - 1, expected: "a table behind its types")
        }
        return head
    }

    /// Reads definitions of user-defined types: them by name, and the last one.
    fileprivate mutating func readTypes() throws(MalformedBytes) -> (byName: [String: UserType], last: UserType?) {
        let keyspace = try readText()
        var types: [String: UserType] = [:]
        var last: UserType?
        for _ in 0..<(try readCount(max: remaining)) {
            let name = try readText()
            var fields: [UserType.Field] = []
            for _ in 0..<(try readCount(max: remaining)) {
                let field = try readText()
                fields.append(UserType.Field(field, try readType(types)))
            }
            let type = UserType(keyspace: keyspace, name: name, fields: fields)
            guard !type.isTooLarge, types.updateValue(type, forKey: name) == nil else {
                throw MalformedBytes(offset: offset, expected: "another user-defined type than '\(name)'")
            }
            last = type
        }
        return (types, last)
    }

    fileprivate mutating func readKind() throws(MalformedBytes) -> ColumnKind {
        guard let kind = ColumnKind(rawValue: try readByte()) else {
            throw MalformedBytes(offset: offset - 1, expected: "a kind of column")
        }
        return kind
    }
}

/// A table in binary form, made once: it goes into logs and to other nodes several times, and is compared with what they
/// have.
final class TableEncoding: Sendable {
    let bytes: [UInt8]

    init(_ bytes: [UInt8]) { self.bytes = bytes }
}

extension TableSchema {
    package var encodedSize: Int { encoded.count }

    /// The table in binary form: equal for equal tables.
    var encoded: [UInt8] {
        if let known = encoding.load() { return known.bytes }
        var writer = ByteWriter(capacity: 512)
        encodeParts(to: &writer)
        return encoding.storeIfNil(TableEncoding(writer.array)).bytes
    }

    /// The table in binary form.
    package func encode(to writer: inout ByteWriter) { writer.append(encoded) }

    private func encodeParts(to writer: inout ByteWriter) {
        if view?.conditions.contains(where: { $0.test.isNegated || $0.test.isOfElements }) == true { writer.append(conditionsVersion) }
        if options.lineage.ranksTies { writer.append(ranksVersion) }
        if dropTimes.affectsReads { writer.append(dropTimesVersion) }
        if !masks.isEmpty {
            writer.append(masksVersion)
            masks.encode(to: &writer)
        }
        if collection != nil || folderName != name || indexes.contains(where: { $0.definition != nil }) {
            writer.append(collectionVersion)
            writer.append(text: folderName)
            writer.append(collection == nil ? 0 : 1)
            if let collection { writer.append(lengthPrefixed: collection) }
        }
        if isCompact { writer.append(compactVersion) }
        let types = userTypes
        if !types.isEmpty {
            writer.append(typesVersion)
            writer.append(types: types)
        }
        let hasIndexes = nextIndexID > 1
        writer.append(view != nil ? viewVersion : hasIndexes ? indexedVersion : formatVersion)
        writer.append(id.bytes)
        writer.append(storageID.bytes)
        writer.append(text: keyspace)
        writer.append(text: name)
        writer.appendVarint(UInt64(nextColumnID))
        writer.appendVarint(columns.count)
        for column in columns {
            writer.appendVarint(UInt64(column.id))
            writer.append(text: column.name)
            writer.append(text: column.type.description)
            writer.append(column.kind.rawValue)
            writer.appendVarint(column.position)
            writer.append(column.isDescending ? 1 : 0)
        }
        writer.appendVarint(droppedColumns.count)
        for column in droppedColumns {
            writer.append(text: column.name)
            writer.append(text: column.type.description)
            writer.append(column.kind.rawValue)
            writer.appendSignedVarint(column.droppedTime)
        }
        var droppedIDs: [String: String] = [:]
        for column in droppedColumns { droppedIDs[column.name] = column.id.map { String($0) } }
        options.encode(droppedIDs: droppedIDs, to: &writer)
        guard hasIndexes || view != nil else { return }
        writer.appendVarint(UInt64(nextIndexID))
        writer.appendVarint(indexes.count)
        for index in indexes { index.encode(to: &writer) }
        view?.encode(to: &writer)
    }

    /// The table that `encode` wrote.
    package static func decode(from reader: inout ByteReader) throws(MalformedBytes) -> TableSchema {
        let head = try reader.readTableHead()
        let id = try reader.readUUID()
        let storageID = try reader.readUUID()
        let keyspace = try reader.readText()
        let name = try reader.readText()
        let nextColumnID = UInt32(try reader.readCount(max: Int(UInt32.max)))
        var columns: [ColumnSchema] = []
        for _ in 0..<(try reader.readCount(max: reader.remaining)) {
            columns.append(
                ColumnSchema(
                    id: UInt32(try reader.readCount(max: Int(UInt32.max))),
                    name: try reader.readText(),
                    type: try reader.readType(head.types),
                    kind: try reader.readKind(),
                    position: try reader.readCount(max: 65_535),
                    isDescending: try reader.readByte() != 0
                )
            )
        }
        var dropped: [DroppedColumn] = []
        for _ in 0..<(try reader.readCount(max: reader.remaining)) {
            dropped.append(
                DroppedColumn(
                    name: try reader.readText(),
                    type: try reader.readType(head.types),
                    kind: try reader.readKind(),
                    droppedTime: try reader.readSignedVarint()
                )
            )
        }
        guard isComplete(columns, nextColumnID) else {
            throw MalformedBytes(offset: reader.offset, expected: "the columns of a table")
        }
        var droppedIDs: [String: String] = [:]
        var options = try TableOptions(from: &reader, droppedIDs: &droppedIDs)
        options.lineage.ranksTies = head.ranksTies
        for index in dropped.indices { dropped[index].id = droppedIDs[dropped[index].name].flatMap { UInt32($0) } }
        var nextIndexID: UInt32 = 1
        var indexes: [IndexSchema] = []
        if head.version != formatVersion {
            nextIndexID = UInt32(try reader.readCount(max: Int(UInt32.max)))
            for _ in 0..<(try reader.readCount(max: reader.remaining)) {
                indexes.append(try IndexSchema(from: &reader))
            }
        }
        let view = head.version == viewVersion ? try ViewDefinition(from: &reader) : nil
        return TableSchema(
            id: id,
            storageID: storageID,
            keyspace: keyspace,
            name: name,
            columns: columns,
            nextColumnID: nextColumnID,
            options: options,
            droppedColumns: dropped,
            indexes: indexes,
            nextIndexID: nextIndexID,
            view: view,
            isCompact: head.isCompact,
            collection: head.collection,
            folderName: head.folderName,
            masks: head.masks
        )
    }
}

extension TableSchema {
    /// The most columns of a table, as many as a statement can bind: a place in the key is a number of 16 bits.
    package static let columnCountMax = 65_535
    /// The most columns that a table may have had, since readers keep a place for each id.
    package static let columnIDMax: UInt32 = 1 << 24

    /// Whether columns make a table: it has a key, in whose order no place is missing, and all ids are below the next.
    fileprivate static func isComplete(_ columns: [ColumnSchema], _ nextColumnID: UInt32) -> Bool {
        let places = { (kind: ColumnKind) in columns.filter { $0.kind == kind }.map(\.position).sorted() }
        let (partitionKey, clustering) = (places(.partitionKey), places(.clustering))
        return !partitionKey.isEmpty && partitionKey == Array(partitionKey.indices)
            && clustering == Array(clustering.indices)
            && nextColumnID <= columnIDMax && columns.allSatisfy { $0.id < nextColumnID }
    }
}

extension ViewDefinition {
    fileprivate func encode(to writer: inout ByteWriter) {
        writer.append(base.bytes)
        writer.append(hasAllColumns ? 1 : 0)
        writer.appendVarint(conditions.count)
        for condition in conditions {
            writer.appendVarint(UInt64(condition.column))
            writer.append(condition.test.rawValue)
            writer.appendVarint(condition.values.count)
            for value in condition.values { writer.append(lengthPrefixed: value) }
        }
    }

    fileprivate init(from reader: inout ByteReader) throws(MalformedBytes) {
        let base = try reader.readUUID()
        let hasAllColumns = try reader.readByte() != 0
        var conditions: [ViewCondition] = []
        for _ in 0..<(try reader.readCount(max: reader.remaining)) {
            let column = UInt32(try reader.readCount(max: Int(UInt32.max)))
            guard let test = ViewCondition.Test(rawValue: try reader.readByte()) else {
                throw MalformedBytes(offset: reader.offset - 1, expected: "a condition of a view")
            }
            var values: [[UInt8]] = []
            for _ in 0..<(try reader.readCount(max: reader.remaining)) {
                values.append(try reader.readLengthPrefixed().array)
            }
            conditions.append(ViewCondition(column: column, test: test, values: values))
        }
        self.init(base: base, hasAllColumns: hasAllColumns, conditions: conditions)
    }
}

extension IndexSchema {
    /// Appends the index in binary form.
    package func encode(to writer: inout ByteWriter) {
        writer.appendVarint(UInt64(id))
        writer.append(text: name)
        writer.appendVarint(UInt64(column))
        writer.append(part.rawValue)
        writer.append((implementation == nil ? 0 : indexHasImplementation) | (definition == nil ? 0 : indexHasDefinition))
        if let implementation { writer.append(text: implementation) }
        if let definition { writer.append(lengthPrefixed: definition) }
        writer.append(map: options)
    }

    /// Reads what `encode` wrote.
    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        let id = UInt32(try reader.readCount(max: Int(UInt32.max)))
        let name = try reader.readText()
        let column = UInt32(try reader.readCount(max: Int(UInt32.max)))
        guard let part = IndexPart(rawValue: try reader.readByte()) else {
            throw MalformedBytes(offset: reader.offset - 1, expected: "a part of a column")
        }
        let flags = try reader.readByte()
        let implementation = flags & indexHasImplementation == 0 ? nil : try reader.readText()
        let definition = flags & indexHasDefinition == 0 ? nil : try reader.readLengthPrefixed().array
        self.init(
            id: id,
            name: name,
            column: column,
            part: part,
            implementation: implementation,
            options: try reader.readMap(),
            definition: definition
        )
    }
}

extension TableOptions {
    private static let recordedOption: String = "recorded_for_backups"
    private static let constraintsOption: String = "constraints"
    private static let labelsOption: String = "labels"

    /// Appends name, kind and value of each option.
    fileprivate func encode(droppedIDs: [String: String], to writer: inout ByteWriter) {
        var all = all + lineage.options
        if !constraints.isEmpty { all.append((Self.constraintsOption, .map(constraints.stored))) }
        if !labels.isEmpty { all.append((Self.labelsOption, .map(labels.stored))) }
        if isRecordedForBackups { all.append((Self.recordedOption, .boolean(true))) }
        if !droppedIDs.isEmpty { all.append((droppedIDsOption, .map(droppedIDs))) }
        writer.appendVarint(all.count)
        for (name, value) in all {
            writer.append(text: name)
            switch value {
            case .text(let text):
                writer.append(0)
                writer.append(text: text)
            case .map(let map):
                writer.append(1)
                writer.append(map: map)
            case .int(let number):
                writer.append(2)
                writer.appendSignedVarint(Int64(number))
            case .double(let number):
                writer.append(3)
                writer.appendLittleEndian(number.bitPattern)
            case .boolean(let flag):
                writer.append(4)
                writer.append(flag ? 1 : 0)
            }
        }
    }

    /// Reads what `encode` wrote; options that this version doesn't know are passed over.
    fileprivate init(from reader: inout ByteReader, droppedIDs: inout [String: String]) throws(MalformedBytes) {
        self.init()
        for _ in 0..<(try reader.readCount(max: reader.remaining)) {
            let name = try reader.readText()
            let value: Value
            switch try reader.readByte() {
            case 0: value = .text(try reader.readText())
            case 1: value = .map(try reader.readMap())
            case 2: value = .int(Int32(truncatingIfNeeded: try reader.readSignedVarint()))
            case 3: value = .double(Double(bitPattern: try reader.readLittleEndian()))
            case 4: value = .boolean(try reader.readByte() != 0)
            default: throw MalformedBytes(offset: reader.offset - 1, expected: "an option's kind")
            }
            if name == droppedIDsOption, case .map(let ids) = value { droppedIDs = ids }
            if name == Self.recordedOption { isRecordedForBackups = value == .boolean(true) }
            if name == Self.labelsOption, case .map(let stored) = value { labels = SchemaLabels(stored: stored) }
            if name == Self.constraintsOption, case .map(let stored) = value {
                guard let known = [UInt32: [ColumnConstraint]](stored: stored) else {
                    throw MalformedBytes(offset: reader.offset, expected: "constraints that this release knows")
                }
                constraints = known
            }
            if !set(name, value) { lineage.read(name, value) }
        }
    }
}

extension SchemaEdit {
    /// Appends the change: its kind, then its parts.
    package func encode(to writer: inout ByteWriter) {
        switch self {
        case .putKeyspace(let name, let replication, let durableWrites):
            // Earlier releases must refuse these marks, or they would look for the rows on other nodes, or count other quorums.
            writer.append(replication.isAutomatic ? 12 : replication.colocation == nil ? 1 : 11)
            writer.append(text: name)
            writer.append(map: replication)
            writer.append(durableWrites ? 1 : 0)
        case .dropKeyspace(let name):
            writer.append(2)
            writer.append(text: name)
        case .putTable(let table):
            writer.append(3)
            table.encode(to: &writer)
        case .dropTable(let keyspace, let name):
            writer.append(4)
            writer.append(text: keyspace)
            writer.append(text: name)
        case .putType(let type):
            var types: [UserType] = []
            CQLType.userDefined(type, frozen: true).addUserTypes(to: &types)
            writer.append(5)
            writer.append(types: types)
        case .dropType(let keyspace, let name):
            writer.append(6)
            writer.append(text: keyspace)
            writer.append(text: name)
        case .putLabels(let keyspace, let labels):
            writer.append(13)
            writer.append(text: keyspace)
            writer.append(map: labels.stored)
        case .putRole(let role):
            writer.append(7)
            role.encode(to: &writer)
        case .dropRole(let name):
            writer.append(8)
            writer.append(text: name)
        case .setting(let name, let value):
            writer.append(value == nil ? 10 : 9)
            writer.append(text: name)
            if let value { writer.append(text: value) }
        }
    }

    /// Reads what `encode` wrote.
    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        switch try reader.readByte() {
        case 1, 11, 12:
            self = .putKeyspace(
                name: try reader.readText(),
                replication: try reader.readMap(),
                durableWrites: try reader.readByte() != 0
            )
        case 2: self = .dropKeyspace(name: try reader.readText())
        case 3: self = .putTable(try TableSchema.decode(from: &reader))
        case 4: self = .dropTable(keyspace: try reader.readText(), name: try reader.readText())
        case 5:
            guard let type = try reader.readTypes().last else {
                throw MalformedBytes(offset: reader.offset, expected: "a user-defined type")
            }
            self = .putType(type)
        case 6: self = .dropType(keyspace: try reader.readText(), name: try reader.readText())
        case 13: self = .putLabels(keyspace: try reader.readText(), SchemaLabels(stored: try reader.readMap()))
        case 7: self = .putRole(try RoleSchema(from: &reader))
        case 8: self = .dropRole(name: try reader.readText())
        case 9: self = .setting(name: try reader.readText(), value: try reader.readText())
        case 10: self = .setting(name: try reader.readText(), value: nil)
        default: throw MalformedBytes(offset: reader.offset - 1, expected: "a schema change")
        }
    }
}
