// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes

/// The texts that stand for null: those of `--null`, or else `NA` outside of string columns.
struct NullValues {
    static let none: NullValues = NullValues([])

    let areChosen: Bool
    private let texts: [[UInt8]]

    init(_ chosen: [String]?) {
        areChosen = chosen != nil
        texts = (chosen ?? ["NA"]).map { Array($0.utf8) }
    }

    func contains(_ field: ByteView) -> Bool {
        texts.contains { text in text.count == field.count && text.withView { $0.equals(field) } }
    }
}

/// A column of a CSV file that is read as documents.
///
/// It has one type, inferred from the first rows: with 01234 in the column, 90210 is a string too.
struct CSVColumn {
    /// The name in the file, without a type.
    let name: String
    /// The dotted path in the documents; nil if the column is left out.
    let path: String?
    let isUnnamed: Bool
    /// Whether an upsert or merge finds documents by it.
    let isKey: Bool
    /// The type that an earlier import gave the column: that of a reject file, or of the strings in the collection.
    var inherited: FieldType?
    let chosen: FieldType?
    private let format: ValueFormat
    /// Whether the header gives the type, for mongoimport: an empty field is then an empty string.
    private let isTyped: Bool
    /// It is made for the first value, when the sample has settled the type.
    private(set) var converter: FieldConverter?
    /// The type of the first sampled value that is no string.
    private var candidate: FieldType?
    /// The first sampled value that is not of that type.
    private var exception: (line: Int, text: String)?
    /// The first sampled value that `--decimal` would make a number.
    private var numberWithComma: (line: Int, text: String)?
    private var hasDefaultNull = false
    /// Whether a sampled boolean is written like `True` or `TRUE`.
    private var hasCapitals: Bool = false
    /// The first line behind the sample whose value did not fit, and was stored as a string.
    private var misfitLine: Int?
    /// The fewest decimal places among the sampled keys, and the most among those that end with 0.
    private var placesMin: Int = .max
    private var paddedPlacesMax: Int = 0

    init(_ text: String, index: Int, options: ImportOptions, format: ValueFormat) throws(ImportError) {
        let typed = TypedName(text)
        let name = text.isEmpty ? "field\(index + 1)" : typed?.name ?? text
        let target = options.values.fieldColumns[name]
        self.name = name
        path = target == "-" || (name == "-" && options.columns != nil) ? nil : target ?? name
        isKey =
            path.map { path in options.mode != .insert && options.upsertFields.contains { "\(path).".hasPrefix($0 + ".") } } == true
        chosen = options.fieldTypes.last { options.field(named: $0.name) == name }?.type ?? typed?.type
        (isUnnamed, isTyped) = (text.isEmpty, typed?.type != nil)
        guard let patterns = typed?.dateFormats, !patterns.isEmpty else {
            self.format = format
            return
        }
        var own = options
        own.values.dateFormats.insert(contentsOf: patterns, at: 0)
        guard let format = try? ValueFormat(own) else {
            throw .usage("the field \(ExtendedJSON.quoted(text)) has no layout of a date, such as date(2006-01-02 15:04:05)")
        }
        self.format = format
    }

    /// A column of nothing but `NA` may be Namibia's.
    ///
    /// One without values may still get numbers.
    var type: FieldType {
        chosen ?? inherited
            ?? (exception != nil || hasSignificantZeros ? .string : candidate ?? (hasDefaultNull ? .string : .number))
    }
    /// Whether it has keys such as 1.9 and 1.10. A program that pads numbers pads them all, so these are versions or codes.
    private var hasSignificantZeros: Bool { placesMin < paddedPlacesMax }
    var isNumberKey: Bool { isKey && chosen == nil && type == .number }
    var hasValues: Bool { candidate != nil || exception != nil }
    var hasDefaultNulls: Bool { hasDefaultNull && type != .string }

    /// Whether release 0.1.0 stored the booleans of this column as strings.
    var hasAmbiguousBooleans: Bool { hasCapitals && chosen == nil && inherited == nil && type == .bool }

    mutating func sample(_ field: ByteView, line: Int, nulls: NullValues) {
        guard !field.isEmpty, candidate == nil || exception == nil else { return }
        if format.decimal == nil, numberWithComma == nil, field.count < 32, field.firstIndex(of: UInt8(ascii: ",")) != nil,
            DecimalText.isNumber(field, decimal: ",") || DecimalText.isNumber(field, decimal: ".")
        {
            numberWithComma = (line, String(decoding: field.buffer, as: UTF8.self))
        }
        if nulls.contains(field) {
            hasDefaultNull = !nulls.areChosen
        } else if let found = inferredType(of: field), found == candidate ?? found {
            candidate = found
            if isKey, found == .number { countPlaces(of: field) }
            if found == .bool, field.buffer.contains(where: { $0 < UInt8(ascii: "a") }) { hasCapitals = true }
        } else if exception == nil {
            exception = (line, ExtendedJSON.excerpt(.string(String(decoding: field.buffer, as: UTF8.self))))
        }
    }

    private mutating func countPlaces(of number: ByteView) {
        guard let point = number.firstIndex(of: format.decimal ?? UInt8(ascii: ".")), !FieldParser.hasExponent(number) else {
            return
        }
        let places = number.count - point - 1
        placesMin = min(placesMin, places)
        if number.buffer.last == UInt8(ascii: "0") { paddedPlacesMax = max(paddedPlacesMax, places) }
    }

    /// - Throws: if the field is not of the type that the user chose.
    mutating func value(of field: ByteView, isQuoted: Bool, line: Int, nulls: NullValues) throws(DocumentError) -> Value {
        let type = type
        // "" is the empty text, unless the column holds values of another type.
        if field.isEmpty { return (isQuoted || isTyped) && (type == .string || !hasValues && chosen == nil) ? .string("") : .null }
        if nulls.contains(field), type != .string || nulls.areChosen { return .null }
        if type == .string { return .string(String(decoding: field.buffer, as: UTF8.self)) }
        let converter = converter ?? FieldConverter(name, type: type, format: format)
        self.converter = converter
        guard chosen == nil else { return try converter.chosen(field, line: line) }
        if let value = converter.inferred(field, line: line) { return value }
        misfitLine = misfitLine ?? line
        return .string(String(decoding: field.buffer, as: UTF8.self))
    }

    /// The value that a file with other rows could have made of a field: a string for a number, or the reverse.
    func otherValue(of field: ByteView, besides value: Value) -> Value? {
        guard !value.isNullish else { return nil }
        guard value.type == .string else { return .string(String(decoding: field.buffer, as: UTF8.self)) }
        return inferredType(of: field).flatMap { FieldConverter(name, type: $0, format: format).inferred(field, line: 0) }
    }

    mutating func watchKey(_ field: ByteView, matching number: Double, line: Int) {
        converter = converter ?? FieldConverter(name, type: type, format: format)
        converter?.watchKey(field, matching: number, line: line)
    }

    private func inferredType(of field: ByteView) -> FieldType? {
        // Unless the user has said how dates are written, a date is a string.
        if !format.patterns.isEmpty, TimeConverter(format: format).recognize(field.trimmed) != nil { return .date }
        return FieldType.inferred.first { $0.value(of: field, isChosen: false, decimal: format.decimal) != nil }
    }

    private var quotedName: String { ExtendedJSON.quoted(name) }

    /// Why a column that has numbers is stored as strings.
    var mixtureNote: String? {
        guard inherited == nil else { return nil }
        if chosen == nil, exception == nil, hasSignificantZeros {
            return "\(quotedName) is not of type number, so that keys such as 1.1 and 1.10 stay apart; see --type"
        }
        if chosen == nil, let (line, text) = numberWithComma, line == exception?.line {
            return "\(quotedName) has \(text) in line \(line); for numbers, name the decimal separator: --decimal , or --decimal ."
        }
        if chosen == nil, let (line, text) = exception, text.contains(where: \.isNumber), !text.contains(where: \.isLetter),
            text.contains(where: { $0.isCurrencySymbol || $0 == "%" })
        {
            return "\(quotedName) is not of type number because of the unit in \(text) in line \(line)"
        }
        guard chosen == nil, let candidate, let exception else { return nil }
        return
            "\(quotedName) is not of type \(candidate.rawValue) because of \(exception.text) in line \(exception.line); see --null and --type"
    }

    func misfitNote(file: String) -> String? {
        misfitLine.map {
            "\(file):\($0): \(quotedName) is not a \(type.rawValue) here; such values were stored as strings; see --type"
        }
    }
}
