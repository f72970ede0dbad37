// SPDX-License-Identifier: Apache-2.0

package import Bytes
internal import CQLProtocol
package import Model
internal import Parquet

/// Writes CQL values as the JSON that `ParquetWriter` takes.
package enum ParquetRows {
    /// The columns of a file. It reads all decimals to find their scales, and the tuples of keys to find short ones.
    ///
    /// - Parameter statement: returns a SELECT that has at least the named columns.
    static func columns(
        names: [String],
        types: [CQLType],
        tupleKeyFields: [Int],
        fetch: RowExport.Fetch,
        statement: ([String]) -> String,
        write: RowExport.Write
    ) async throws(ExportError) -> [ParquetType.Field] {
        var sizes = Dictionary(zip(names, types).filter { hasDecimals($1) }.map { ($0.0, DecimalSize()) }) { first, _ in first }
        let tupleKeys = Set(tupleKeyFields.map { names[$0] })
        let scanned = tupleKeys.union(sizes.keys).sorted()
        let query = statement(scanned)
        // With other bytes, a partition key would be another partition.
        var textKeys: Set<String> = []
        var columns: [ColumnSpecification] = []
        var pagingState: [UInt8]?
        while !scanned.isEmpty {
            let page = try await fetch(query, 5000, pagingState)
            columns = page.metadata.columns.columns
            for row in page.arrays {
                for (column, value) in zip(columns, row) where sizes[column.name] != nil {
                    value?.withView { measure($0, column.type, into: &sizes[column.name, default: DecimalSize()]) }
                }
                for (column, value) in zip(columns, row) where tupleKeys.contains(column.name) {
                    let isShort = try? value?.withView { try ShortTuples.occur(in: $0, column.type) }
                    if isShort == true { textKeys.insert(column.name) }
                }
            }
            // Lets the writer notice Ctrl-C.
            try write(ExportChunk(bytes: []))
            pagingState = page.metadata.pagingState
            if pagingState == nil { break }
        }
        for (name, size) in sizes.sorted(by: { $0.key < $1.key }) where size.columnScale == nil {
            ExportRun.say(
                "Warning: the numbers in \(name) need more than \(ParquetType.precisionMax) digits, and are written as text."
            )
        }
        let rescaled = Set(sizes.filter(\.value.isRescaled).keys)
        textKeys.formUnion(rescaled.intersection(try await TablePlan.partitionKey(besides: columns, fetch: fetch)))
        for name in rescaled.subtracting(textKeys).sorted() { DecimalSize.warnOfRescaling(in: name) }
        for name in textKeys.sorted() {
            ExportRun.say("Warning: the key \(name) is written as text, because Parquet would pad its short tuples or decimals.")
        }
        return zip(names, types).map { name, type in
            var field = ParquetType.Field(name, exporting: type, scale: sizes[name]?.columnScale)
            if textKeys.contains(name) || field.type.isTooDeepToWrite { field.type = .scalar(.text) }
            return field
        }
    }

    private static func hasDecimals(_ type: CQLType) -> Bool {
        type == .decimal || type == .varint || partTypes(type).contains(where: hasDecimals)
    }

    private static func measure(_ value: ByteView, _ type: CQLType, into size: inout DecimalSize) {
        if type == .decimal || type == .varint, var own = DecimalDigits(type.display(value))?.size {
            // A varint keeps the scale 0 beside any decimal.
            if type == .varint { own.leastScale = .max }
            size.include(own)
        }
        let types = partTypes(type)
        guard !types.isEmpty, var reader = try? reader(value, type) else { return }
        var index = 0
        // The export itself reports a damaged value.
        while !reader.isAtEnd, case .success(let part) = Result(catching: { try reader.next() }) {
            if let part { measure(part, types[index % types.count], into: &size) }
            index += 1
        }
    }

    /// The types of the values inside one, which follow each other in turn.
    package static func partTypes(_ type: CQLType) -> [CQLType] {
        switch type {
        case .list(let element, _), .set(let element, _), .vector(let element, _): [element]
        case .map(let key, let value, _): [key, value]
        default: type.fieldTypes ?? []
        }
    }

    package static func reader(_ value: ByteView, _ type: CQLType) throws(MalformedBytes) -> ElementReader {
        switch type {
        case .list, .set: try ElementReader(collection: value)
        case .map: try ElementReader(map: value)
        case .vector(let element, let count): ElementReader(vector: value, of: element, dimension: count)
        default: ElementReader(tuple: value)
        }
    }

    static func append(_ value: ByteView?, _ type: CQLType, as target: ParquetType, to out: inout ByteWriter) throws {
        // CQL also allows an empty int or timestamp.
        guard let value, !value.isEmpty || type == .text || type == .ascii || type == .blob else { return out.append(utf8: "null") }
        switch (type, target) {
        case (.text, _) where value.firstInvalidUTF8Index != nil:
            let start = TerminalText.escaped(bytes: value.buffer.prefix(100))
            throw ExportError.failure("the text \"\(start)\" is not valid UTF-8, which Parquet requires; export CSV instead")
        case (.text, _), (.ascii, _): JSONString.plain.append(value, to: &out)
        case (.boolean, _), (.tinyint, _), (.smallint, _), (.int, _), (.bigint, _), (.counter, _):
            ValueWriter.append(value, type, to: &out)
        case (.timestamp, _): ValueWriter.append(value, .bigint, to: &out)
        case (.date, _) where value.count == 4:
            ValueWriter.append(Int64(value.loadBigEndian(0, as: UInt32.self)) - 1 << 31, to: &out)
        case (_, .decimal(_, let scale)):
            guard let text = DecimalDigits(type.display(value))?.text(forScale: scale) else { throw ExportError.outgrownSchema }
            JSONString.plain.append(text, to: &out)
        case (_, .scalar(.text)) where !partTypes(type).isEmpty:
            var json = ByteWriter()
            try ExportJSON(isExtended: false, padsTuples: false).append(value, type, to: &json)
            json.array.withView { JSONString.plain.append($0, to: &out) }
        case (_, .scalar):
            out.append(UInt8(ascii: "\""))
            if type == .blob { ValueWriter.appendHex(value, to: &out) } else { ValueWriter.append(value, type, to: &out) }
            out.append(UInt8(ascii: "\""))
        default: try appendComposed(value, type, as: target, to: &out)
        }
    }

    private static func appendComposed(_ value: ByteView, _ type: CQLType, as target: ParquetType, to out: inout ByteWriter) throws
    {
        var reader = try reader(value, type)
        let types = partTypes(type)
        guard !types.isEmpty else { throw ExportError.outgrownSchema }
        func appendRecord(_ targets: [ParquetType], to out: inout ByteWriter) throws {
            for (index, (type, target)) in zip(types, targets).enumerated() {
                out.append(utf8: key(index))
                try append(reader.isAtEnd ? nil : try reader.next(), type, as: target, to: &out)
            }
            out.append(UInt8(ascii: "}"))
        }
        if case .record(let fields) = target { return try appendRecord(fields.map(\.type), to: &out) }
        out.append(UInt8(ascii: "["))
        let start = out.count
        while !reader.isAtEnd {
            if out.count > start { out.append(UInt8(ascii: ",")) }
            switch target {
            case .map(let key, let value): try appendRecord([key, value], to: &out)
            case .list(let element): try append(try reader.next(), types[0], as: element, to: &out)
            default: throw ExportError.outgrownSchema
            }
        }
        out.append(UInt8(ascii: "]"))
    }

    /// What precedes a field of a record.
    static func key(_ index: Int) -> String { (index == 0 ? "{" : ",") + "\"f\(index)\":" }
}

extension ExportError {
    static let outgrownSchema: ExportError = .failure(
        "a value that was written during the export does not fit the Parquet schema; run the export again, into an empty folder "
            + "if it has parts"
    )
}
