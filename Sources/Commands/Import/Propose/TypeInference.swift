// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Model

/// Finds the narrowest type that all values of a column have, and the values that the user should know about.
struct TypeInference {
    /// What one value looks like.
    private enum Form: Int, CaseIterable {
        case int, bigint, double, nonFinite, decimal, boolean, timestamp, date, uuid, blob
        /// A bigint that a double would round.
        case wideInteger
        /// The rest make a column text.
        case code, longNumber, commaNumber, quoted, composite, other

        var type: CQLType {
            switch self {
            case .int: .int
            case .bigint, .wideInteger: .bigint
            case .double, .nonFinite: .double
            case .decimal: .decimal
            case .boolean: .boolean
            case .timestamp: .timestamp
            case .date: .date
            case .uuid: .uuid
            case .blob: .blob
            case .code, .longNumber, .commaNumber, .quoted, .composite, .other: .text
            }
        }

        var bit: Int { 1 << rawValue }
    }

    private struct Example {
        let text: [UInt8]
        let line: Int

        var description: String { "\(text.withView(\.quoted)) in line \(line)" }
    }

    /// The types in the order in which they are tried, each with the forms that it holds.
    private static let types: [(type: CQLType, forms: Int)] = [
        (CQLType.int, [Form.int]), (.bigint, [.int, .bigint, .wideInteger]), (.double, [.int, .bigint, .double, .nonFinite]),
        (.boolean, [.boolean]), (.timestamp, [.timestamp]), (.date, [.date]), (.uuid, [.uuid]), (.blob, [.blob]),
    ].map { ($0, $1.reduce(0) { $0 | $1.bit }) }
    private static let decimalForms: Int = [Form.int, .bigint, .wideInteger, .double, .decimal].reduce(0) { $0 | $1.bit }
    private static let collectionTypes: [ValueConverter] = [
        ValueConverter(.list(.text, frozen: false)), ValueConverter(.map(.text, .text, frozen: false)),
    ]

    private let format: ValueFormat
    /// A bit for each form that was seen, how often it was, and its first value.
    private var seen: Int = 0
    private var counts: [Int] = Array(repeating: 0, count: Form.allCases.count)
    private var examples: [(form: Form, value: Example)] = []
    /// The first value that its type would write in another way.
    private var respelled: Example?
    /// Whether all values look like 192.168.100.101, which `--decimal ,` reads as a number.
    private var areAddresses: Bool = true
    private var mayHaveThousands: Bool = false
    /// Whether a value such as 1.25 shows that the point marks decimals.
    private var hasDecimalPoint: Bool = false
    private(set) var spelling: ValueSpelling = ValueSpelling()
    /// The fewest decimal places among the doubles, and the most among those that end with 0.
    private var placesMin: Int = .max
    private var paddedPlacesMax: Int = 0
    /// Whether a double is written like `12E3`, which programs do not write.
    private var hasBareExponent: Bool = false
    /// The collection types that take every value so far.
    private var collections: [ValueConverter] = TypeInference.collectionTypes
    /// The opening bracket of the JSON arrays or objects, and the one inference for their elements; none if no collection holds them.
    private var bracket: UInt8?
    private var elements: [TypeInference] = []
    /// How many more levels of collections it may propose. CQL limits the nesting of a type.
    private var depthLeft: Int = 16
    private var hasEmptyCollection: Bool = false
    /// Whether all values are strings or ObjectIds of JSON.
    private var areStrings: Bool = true
    /// How many values there were, nulls apart.
    private(set) var valueCount: Int = 0

    init(format: ValueFormat) { self.format = format }

    /// Looks at one value that is not null.
    ///
    /// - Parameter isString: whether it is a JSON string.
    /// - Returns: a hash that is the same for all spellings of the value.
    mutating func observe(_ field: ByteView, kind: FieldKind, isString: Bool, line: Int) -> UInt64 {
        var look = Look(form: .other)
        if kind == .composite {
            look.form = ExtendedValue(field).map { Self.form(ofWrapped: $0.type) } ?? .composite
        } else {
            look = classify(field.trimmed, usesDecimal: kind != .literal)
            // Unless the user has said how dates are written, a string is text.
            let isDate = !format.patterns.isEmpty && (look.form == .date || look.form == .timestamp)
            if isString, !isDate { look = Look(form: look.form.type == .text ? .other : .quoted) }
        }
        if look.form == .composite, (try? observeElements(of: field, line: line)) != true { elements = [] }
        if !isString, kind != .composite || look.form != .other { areStrings = false }
        if !collections.isEmpty {
            collections.removeAll { converter in
                var data = ByteWriter()
                return look.form != .composite || converter.convert(field, kind: kind, into: &data) != .exact
            }
        }
        if seen & look.form.bit == 0 { examples.append((look.form, Example(text: field.prefix(min(field.count, 200)).array, line: line))) }
        if look.isRespelled, respelled == nil { respelled = Example(text: field.prefix(min(field.count, 200)).array, line: line) }
        if look.form == .double, !hasDecimalPoint, kind != .literal, format.decimal == nil {
            mayHaveThousands = DecimalText.mayHaveThousandsPoint(field.trimmed)
            hasDecimalPoint = !mayHaveThousands
        }
        if look.form == .other { spelling.observe(field.trimmed, mayHaveUnit: !isString) }
        if look.form == .double, kind == .text { noteSpelling(of: field.trimmed) }
        if areAddresses { areAddresses = look.isRespelled && DecimalText.isAddress(field.trimmed) }
        seen |= look.form.bit
        counts[look.form.rawValue] += 1
        valueCount += 1
        // As a key, 1.10 is not 1.1.
        guard var value = look.value, seen < Form.code.bit, look.form != .double || !look.isRespelled else { return Checksum.xxh3(field) }
        return withUnsafeBytes(of: &value) { Checksum.xxh3(ByteView($0)) }
    }

    private mutating func noteSpelling(of number: ByteView) {
        guard !FieldParser.hasExponent(number) else {
            if number.buffer.count(where: { $0 &- 0x30 > 9 }) == 1 { hasBareExponent = true }
            return
        }
        guard let point = number.firstIndex(of: format.decimal ?? UInt8(ascii: ".")) else { return }
        let places = number.count - point - 1
        placesMin = min(placesMin, places)
        if number[number.count - 1] == UInt8(ascii: "0") { paddedPlacesMax = max(paddedPlacesMax, places) }
    }

    /// Returns whether one kind of collection may still hold all arrays or objects.
    private mutating func observeElements(of field: ByteView, line: Int) throws(JSONProblem) -> Bool {
        if bracket == nil, depthLeft > 0 {
            bracket = field[0]
            elements = [TypeInference(format: format)]
            elements[0].collections = []
            elements[0].depthLeft = depthLeft - 1
        }
        var scanner = JSONScanner(field)
        guard !elements.isEmpty, let bracket, scanner.take(bracket) else { return false }
        if scanner.take(UInt8(ascii: "]")) || scanner.take(UInt8(ascii: "}")) {
            hasEmptyCollection = true
            return true
        }
        repeat {
            if bracket == UInt8(ascii: "{") {
                _ = try scanner.value()
                try scanner.expect(UInt8(ascii: ":"))
            }
            let value = try scanner.value().trimmed
            guard !value.isText("null") else { return false }
            let isString = value[0] == UInt8(ascii: "\"")
            let kind: FieldKind = isString ? .text : "[{".utf8.contains(value[0]) ? .composite : .literal
            _ = elements[0].observe(isString ? value[1..<value.count - 1] : value, kind: kind, isString: isString, line: line)
        } while scanner.take(UInt8(ascii: ","))
        return true
    }

    private static func form(ofWrapped type: CQLType) -> Form { Form.allCases.first { $0.type == type && type != .text } ?? .other }

    // MARK: One value

    private struct Look {
        var form: Form
        /// What tells it from other values of the form, where the text does not.
        var value: Int64?
        var isRespelled: Bool = false
    }

    private func classify(_ field: ByteView, usesDecimal: Bool) -> Look {
        guard !field.isEmpty else { return Look(form: .other) }
        // Before numbers: a `--date-format` may be digits alone.
        if !format.patterns.isEmpty, let look = time(field) { return look }
        if let look = Self.integer(field) { return look }
        if field.count == 36, let uuid = FieldParser.uuid(field) {
            let hasCapitals = field.buffer.contains { (0x41...0x46).contains($0) }
            return Look(form: .uuid, value: Int64(bitPattern: uuid.high &* 0x9E37_79B9_7F4A_7C15 ^ uuid.low), isRespelled: hasCapitals)
        }
        if let value = FieldParser.boolean(field) { return Look(form: .boolean, value: value ? 1 : 0) }
        if FieldParser.nonFinite(field) != nil { return Look(form: .nonFinite) }
        guard field[0] < UInt8(ascii: ":") else { return Look(form: .other) }
        if let look = time(field) { return look }
        if usesDecimal, let decimal = format.decimal {
            var look = DecimalText.normalized(field, decimal: decimal)?.withView { Self.integer($0) ?? Self.fraction($0) }
            if DecimalText.isGrouped(field, decimal: decimal) { look?.isRespelled = true }
            return look ?? Look(form: .other)
        }
        if let look = Self.fraction(field) { return look }
        let hasComma = field.firstIndex(of: UInt8(ascii: ",")) != nil
        let isNumber = hasComma && (DecimalText.isNumber(field, decimal: ",") || DecimalText.isNumber(field, decimal: "."))
        return Look(form: isNumber ? .commaNumber : .other)
    }

    private func time(_ field: ByteView) -> Look? {
        guard let value = TimeConverter(format: format).recognize(field), let days = value.days else { return nil }
        guard let time = value.time else { return value.offset == nil ? Look(form: .date, value: Int64(days)) : nil }
        let milliseconds = days * 86_400_000 + time / 1_000_000 - (value.offset ?? 0) * 1000
        return Look(form: .timestamp, value: Int64(milliseconds), isRespelled: time % 1_000_000 != 0 || value.offset ?? 0 != 0)
    }

    private static func integer(_ field: ByteView) -> Look? {
        guard let value = FieldParser.integer(field) else { return nil }
        if isCode(field) { return Look(form: .code) }
        let form: Form = Int32(exactly: value) != nil ? .int : value.magnitude <= 1 << 53 ? .bigint : .wideInteger
        return Look(form: form, value: value)
    }

    private static func fraction(_ field: ByteView, findsDecimals: Bool = true) -> Look? {
        guard FieldParser.isNumber(field) else { return nil }
        if isCode(field) { return Look(form: .code) }
        let point = field.firstIndex(of: UInt8(ascii: "."))
        let hasExponent = FieldParser.hasExponent(field)
        // Doubles differ within 17 digits: of more, as an amount with 18 places has, the last would be lost.
        guard let value = FieldParser.double(field), point != nil || hasExponent,
            field.count <= 18 || FieldParser.significantDigits(field) <= 17
        else { return Look(form: .longNumber) }
        if findsDecimals, needsDecimal(field, nearest: value) { return Look(form: .decimal) }
        let isPadded = field[field.count - 1] == 0x30 && point != field.count - 2
        let key = Int64(exactly: value) ?? Int64(bitPattern: value.bitPattern)
        return Look(form: .double, value: key, isRespelled: hasExponent ? !field.buffer.elementsEqual(value.description.utf8) : isPadded)
    }

    /// Whether a number has digits that no program writes for the nearest double, as 99999999999999.99 has.
    static func needsDecimal(_ field: ByteView, nearest: Double) -> Bool {
        guard field.count > 16, !FieldParser.isRounded(field, from: nearest), FieldParser.significantDigits(field) > 15 else { return false }
        return FieldType.number.value(of: field, isChosen: false, decimal: nil)?.type == .decimal
    }

    /// Whether a number with a fraction or an exponent is written in another way as a double.
    static func isRespelled(_ field: ByteView) -> Bool { fraction(field, findsDecimals: false)?.isRespelled == true }

    /// Whether digits are a code rather than a number: with leading zeros or a plus sign, which a number would lose.
    static func isCode(_ field: ByteView) -> Bool {
        guard field.count > 1 else { return false }
        if field[0] == UInt8(ascii: "+") { return true }
        let start = field[0] == UInt8(ascii: "-") ? 1 : 0
        guard field.count > start + 1, field[start] == UInt8(ascii: "0") else { return false }
        return field[start + 1] &- 0x30 <= 9
    }

    // MARK: The column

    /// The type; text where nothing else fits and where there was no value at all.
    var type: CQLType {
        // "Nan" and "INF" alone are names.
        guard seen != 0, seen != Form.nonFinite.bit, !areAddresses else { return .text }
        if seen == Form.composite.bit, let inner = elements.first, case let element = inner.type.frozen, element != .text || inner.areStrings {
            return bracket == UInt8(ascii: "[") ? .list(element, frozen: false) : .map(.text, element, frozen: false)
        }
        return Self.types.first { seen & ~$0.forms == 0 }?.type ?? (seen & ~Self.decimalForms == 0 && has(.decimal) ? .decimal : .text)
    }

    /// Whether it has doubles such as 1.9 and 1.10. A program that pads numbers pads them all, so these are versions or codes.
    var hasNumericCodes: Bool { type == .double && (placesMin < paddedPlacesMax || hasBareExponent) }

    /// Whether it has only integers and codes such as 01234, and some of those.
    var areCodes: Bool { seen & ~(Form.int.bit | Form.bigint.bit | Form.wideInteger.bit) == Form.code.bit }

    var hasCommaNumbers: Bool { has(.commaNumber) }

    /// An example, if all values are times of day.
    var timeOfDay: String? { seen == Form.other.bit && spelling.areTimes ? spelling.example : nil }

    /// Whether all values are dates in one spelling, or all are times of day.
    var areTimes: Bool { seen == Form.other.bit ? spelling.areTimes || spelling.areDates : type == .date || type == .timestamp }

    /// The options that would leave only numbers, if they are too rare for a `remark`.
    var sparseNumberAdvice: String? {
        guard seen & ~Self.decimalForms == Form.other.bit, seen != Form.other.bit, remark(option: { $0 }) == nil,
            let texts = spelling.placeholders
        else { return nil }
        let options = texts.map { "--null " + TableProposal.argument(String(decoding: $0, as: UTF8.self)) }
        return options.joined(separator: " ") + " reads its other values as numbers"
    }

    var hasComposites: Bool { has(.composite) }

    private func has(_ form: Form) -> Bool { seen & form.bit != 0 }

    private func count(of forms: Int) -> Int { Form.allCases.reduce(0) { $0 + (forms & $1.bit == 0 ? 0 : counts[$1.rawValue]) } }

    /// What the user should know about the type.
    ///
    /// - Parameter option: the argument that gives this column a type.
    func remark(option: (String) -> String) -> String? {
        if type.isCollection, hasEmptyCollection { return "an empty one is stored as null; \(option("\(type.frozen)")) keeps it" }
        guard type == .text else { return spellingRemark(option) }
        if areAddresses, let respelled { return "text, because \(respelled.description) is an IP address; \(option("bigint")) converts it" }
        // The type that most values have.
        let nearest = Self.types.reduce(Self.types[0]) { count(of: $1.forms) > count(of: $0.forms) ? $1 : $0 }
        guard let (form, odd) = examples.first(where: { nearest.forms & $0.form.bit == 0 }) else { return nil }
        let (value, fitting) = (odd.description, count(of: nearest.forms))
        guard (fitting + counts[form.rawValue]) * 2 >= valueCount || nearest.forms & examples[0].form.bit != 0 else { return nil }
        switch form {
        case .code: return "text, because \(value) would lose its leading zero or sign as a number"
        case .longNumber, .wideInteger:
            return "text, because a bigint or double cannot hold \(value) with the others; \(option("decimal")) can"
        case .commaNumber: return "text, because \(value) has a comma; --decimal , reads it as a decimal comma, --decimal . as thousands"
        case .quoted:
            let type = odd.text.withView { classify($0.trimmed, usesDecimal: true).form.type }
            return "text, because \(value) is a JSON string; \(option("\(type)")) converts it"
        case .composite:
            let advice = collections.first.map { "a type such as \(option("\($0.type)")) converts it" }
            return "text, because \(value) is JSON; "
                + (advice ?? "no list or map holds all values, but --documents keeps their structure")
        default:
            guard fitting > 0, fitting * 2 >= valueCount || nearest.forms & examples[0].form.bit != 0 else { return nil }
            let isReadable = odd.text.withView(ValueConverter(nearest.type, format: format).accepts)
            let advice = isReadable ? "converts it" : "rejects such records, and --null makes the value null"
            return "text, because \(value) is not \(isReadable ? "written as " : "")\(nearest.type.withArticle); "
                + "\(option("\(nearest.type)")) \(advice)"
        }
    }

    /// For a column whose fractions all look like 1.155.
    var thousandsAdvice: String? { mayHaveThousands ? "if the point separates thousands, pass --decimal ," : nil }

    private func spellingRemark(_ option: (String) -> String) -> String? {
        if type.isCollection { return elements.first?.spellingRemark(option) }
        if type == .decimal { return nil }
        let thousands = thousandsAdvice
        guard let respelled else { return thousands }
        var data = ByteWriter()
        _ = respelled.text.withView { ValueConverter(type, format: format).convert($0, kind: .text, into: &data) }
        let stored = data.array.withView(type.display)
        return "\(respelled.description) becomes \(stored); \(option("text")) keeps the spelling" + (thousands.map { "; " + $0 } ?? "")
    }
}
