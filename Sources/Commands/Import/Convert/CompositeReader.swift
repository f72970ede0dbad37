// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// Reads collections, tuples, user-defined types and vectors as CQL, JSON, cqlsh or Python write them.
///
/// The notations do not clash, so one grammar covers them: single quotes are CQL's, double quotes JSON's, and a bare scalar runs
/// to the next punctuation. The type guides the reading, and bounds its depth.
struct CompositeReader {
    /// The text is not a value.
    private struct Invalid: Error {
        /// Set if an element is at fault, rather than the brackets and commas.
        var reason: String?
    }

    /// Where a value stands.
    private enum Position { case element, key, field }

    private let view: ByteView
    private var at: Int = 0
    private var result: Conversion = .exact
    /// Before this position, numbers are written as in CQL, whatever separators the user has named.
    private var plainEnd: Int = 0

    private init(_ view: ByteView) { self.view = view }

    /// Appends the value of a whole text.
    ///
    /// If that is invalid, it may leave bytes behind.
    static func convert(_ field: ByteView, kind: FieldKind, _ converter: ValueConverter, into data: inout ByteWriter) -> Conversion
    {
        var reader = CompositeReader(field)
        if kind == .composite { reader.plainEnd = field.count }
        return (try? reader.readWhole(converter, into: &data)) == nil ? .invalid(.form) : reader.result
    }

    /// What is wrong with the first invalid element of a text; nil if the fault is elsewhere.
    static func invalidElement(in field: ByteView, _ converter: ValueConverter) -> String? {
        var reader = CompositeReader(field)
        var data = ByteWriter()
        do throws(Invalid) {
            try reader.readWhole(converter, into: &data)
            return nil
        } catch {
            return error.reason
        }
    }

    private mutating func readWhole(_ converter: ValueConverter, into data: inout ByteWriter) throws(Invalid) {
        try readComposite(converter, into: &data)
        guard peek() == nil else { throw Invalid() }
    }

    // MARK: Punctuation

    /// Skips white space and returns the byte behind it.
    private mutating func peek() -> Unicode.Scalar? {
        while at < view.count, view[at] == 0x20 || view[at] &- 9 <= 4 { at += 1 }
        return at < view.count ? Unicode.Scalar(view[at]) : nil
    }

    private mutating func take(_ character: Unicode.Scalar) -> Bool {
        guard peek() == character else { return false }
        at += 1
        return true
    }

    /// Takes the opening bracket of a value of `type`, and returns the closing one.
    private mutating func open(_ type: CQLType) throws(Invalid) -> Unicode.Scalar {
        switch type {
        case .list, .set, .vector: if take("[") { return "]" } else if take("{") { return "}" }
        case .tuple: if take("(") { return ")" } else if take("[") { return "]" }
        default: if take("{") { return "}" }
        }
        throw Invalid()
    }

    /// Whether another member follows the `count` that have been read; takes the comma or the closing bracket.
    private mutating func hasNext(after count: Int, _ close: Unicode.Scalar) throws(Invalid) -> Bool {
        if take(close) { return false }
        guard count == 0 || take(",") else { throw Invalid() }
        return true
    }

    // MARK: Composite values

    private mutating func readComposite(_ converter: ValueConverter, into data: inout ByteWriter) throws(Invalid) {
        let close = try open(converter.type)
        switch converter.type {
        case .list: _ = try readMembers(converter.parts, close, into: &data)
        case .tuple: try readTuple(converter.parts, close, into: &data)
        case .userDefined(let type, _): try readFields(type, converter, into: &data)
        case .vector(let element, let dimension):
            var list = ByteWriter()
            guard try readMembers(converter.parts, close, into: &list) == dimension else { throw Invalid() }
            guard let vector = list.array.withView({ Self.vector($0, of: element) }) else { throw Invalid() }
            data.append(vector)
        default:
            // A set's elements and a map's entries are stored sorted and distinct.
            var unsorted = ByteWriter()
            let (start, count) = (data.count, try readMembers(converter.parts, close, into: &unsorted))
            guard unsorted.array.withView({ CollectionElements($0, type: converter.type)?.append(to: &data) }) != nil else {
                throw Invalid()
            }
            if converter.parts.count == 2, data.view.loadBigEndian(start, as: Int32.self) < count {
                result = .caution(.repeatedKey)
            }
        }
    }

    private static func vector(_ list: ByteView, of type: CQLType) -> [UInt8]? {
        guard var reader = try? ElementReader(collection: list) else { return nil }
        var elements: [[UInt8]] = []
        while !reader.isAtEnd, let value = try? reader.next() { elements.append(value.array) }
        return ValueCoding.vector(elements, of: type)
    }

    /// Appends a count, then the elements or, with two converters, the keys and values.
    ///
    /// Returns the count.
    private mutating func readMembers(
        _ parts: [ValueConverter],
        _ close: Unicode.Scalar,
        into data: inout ByteWriter
    ) throws(Invalid) -> Int {
        let start = data.count
        var count = 0
        data.appendBigEndian(0 as Int32)
        while try hasNext(after: count, close) {
            try readValue(parts[0], as: parts.count == 2 ? .key : .element, into: &data)
            if parts.count == 2 {
                guard take(":") else { throw Invalid() }
                try readValue(parts[1], as: .element, into: &data)
            }
            count += 1
        }
        data.putBigEndian(Int32(truncatingIfNeeded: count), at: start)
        return count
    }

    private mutating func readTuple(_ parts: [ValueConverter], _ close: Unicode.Scalar, into data: inout ByteWriter) throws(Invalid)
    {
        var count = 0
        while try hasNext(after: count, close) {
            guard count < parts.count else { throw Invalid() }
            try readValue(parts[count], as: .field, into: &data)
            count += 1
        }
    }

    /// Reads fields in any order; those that are not named are null.
    private mutating func readFields(_ type: UserType, _ converter: ValueConverter, into data: inout ByteWriter) throws(Invalid) {
        let parts = converter.parts
        var values = [[UInt8]?](repeating: nil, count: parts.count)
        var value = ByteWriter()
        var count = 0
        while try hasNext(after: count, "}") {
            let start = at
            let found = try readFieldName(type)
            let name = view[start..<at].trimmed
            guard take(":") else { throw Invalid() }
            count += 1
            guard let place = found else {
                guard converter.format.ignoresUnknown else {
                    let known = FieldName.list(type.fields.map(\.name))
                    throw Invalid(reason: "\(type.name) has no field \(name.text()), only \(known); --ignore-unknown leaves it out")
                }
                try skipValue()
                continue
            }
            if values[place] != nil { result = .caution(.repeatedKey) }
            value.removeAll()
            try readValue(parts[place], as: .field, into: &value)
            values[place] = value.array
        }
        for value in values {
            if let value { data.append(value) } else { data.appendBigEndian(-1 as Int32) }
        }
    }

    private mutating func readFieldName(_ type: UserType) throws(Invalid) -> Int? {
        func place(_ bytes: [UInt8]) -> Int? {
            let name = String(decoding: bytes, as: UTF8.self)
            if let place = type.place(of: name) ?? type.place(of: FieldName.unquoted(name)) { return place }
            let similar = type.fields.indices.filter { type.fields[$0].name.lowercased() == name.lowercased() }
            // cqlsh numbers the fields whose names Python does not allow.
            return similar.count == 1 ? similar[0] : type.fields.indices.first { name == "field_\($0)_" }
        }
        guard let first = peek(), first == "\"" || first == "'" else { return place(readBare(endsAt: .colon).array) }
        let start = at
        if first == "'" { return place(try readCQLString()) }
        if let name = try? readCQLString(), peek() == ":", let found = place(name) { return found }
        at = start
        return place(try readJSONString())
    }

    /// Passes over a value of any type.
    private mutating func skipValue() throws(Invalid) {
        var depth = 0
        while let next = peek() {
            switch next {
            case "'": _ = try readCQLString()
            case "\"": _ = try readJSONString()
            case "," where depth == 0, "}" where depth == 0: return
            default:
                if "[{(".unicodeScalars.contains(next) { depth += 1 }
                if "]})".unicodeScalars.contains(next) { depth -= 1 }
                at += 1
            }
        }
    }

    // MARK: Elements

    /// Appends the length and the bytes of a value.
    private mutating func readValue(_ converter: ValueConverter, as position: Position, into data: inout ByteWriter) throws(Invalid)
    {
        let start = data.count
        data.appendBigEndian(-1 as Int32)
        let first = peek()
        if first == "\"" || first == "'" {
            // Also a composite value: SELECT JSON writes a map's keys as strings.
            let text = first == "'" ? try readCQLString() : try readJSONString()
            try text.withView { (text) throws(Invalid) in try convert(text, kind: .text, converter, into: &data) }
        } else if converter.isComposite, first == "[" || first == "{" || first == "(" {
            try readComposite(converter, into: &data)
        } else if first == "[" || first == "{" {
            var scanner = JSONScanner(view.dropFirst(at))
            guard let json = try? scanner.value() else { throw Invalid() }
            at += scanner.offset
            try convert(json, kind: .composite, converter, into: &data)
        } else if first == "b", converter.type == .text, let text = readBlobAsText() {
            data.append(text)
        } else if let number = try readNumberWithSeparators(converter, in: position) {
            try convert(number, kind: .text, converter, into: &data)
        } else {
            let hasColons = converter.type == .time || converter.type == .inet || converter.type == .timestamp
            let text = readBare(endsAt: position != .key ? .punctuation : hasColons ? .colonAndSpace : .colon)
            if text.isEmpty, position != .field, converter.type == .duration, converter.format.isCqlsh {
                // cqlsh writes a duration of zero as nothing.
                data.append([0, 0, 0] as [UInt8])
            } else if Self.isNull(text, converter, in: position) {
                if position == .field { return }
                throw Invalid(reason: text.isEmpty ? nil : "an element is null, which a collection cannot hold")
            } else {
                // Such as Python's b'x': the quotes would become part of the text.
                guard text[text.count - 1] != 0x27, text[text.count - 1] != 0x22 else { throw Invalid() }
                try convert(text, kind: .literal, converter, into: &data)
            }
        }
        data.putBigEndian(Int32(truncatingIfNeeded: data.count - start - 4), at: start)
    }

    /// Takes `blobAsText(0x…)`, which is how an export writes an element with encoded surrogates.
    private mutating func readBlobAsText() -> [UInt8]? {
        let opening = "blobAsText(".utf8
        guard view.dropFirst(at).buffer.starts(with: opening) else { return nil }
        var ahead = self
        ahead.at += opening.count
        guard let bytes = try? CQLType.blob.parse(utf8: ahead.readBare(endsAt: .punctuation).array[...]), ahead.take(")"),
            bytes.withView(CQLType.text.validate) == nil
        else { return nil }
        at = ahead.at
        return bytes
    }

    /// Takes a number such as `1.234,5`; nil if the next value is to be read as in CQL.
    ///
    /// cqlsh uses its separators within brackets too, and writes a space after each comma between elements.
    private mutating func readNumberWithSeparators(_ converter: ValueConverter, in position: Position) throws(Invalid) -> ByteView?
    {
        let format = converter.format
        guard let decimal = format.options.decimal, at >= plainEnd, converter.hasFraction || converter.isInteger else { return nil }
        let thousands = format.options.thousands
        let takesCommas = format.hasDecimalComma ? converter.hasFraction : thousands ?? "," == ","
        var ahead = self
        var commaCount = 0
        _ = ahead.readBare(endsAt: position == .key ? .colon : .punctuation)
        while takesCommas, ahead.isBetweenDigits, ahead.take(",") {
            commaCount += 1
            _ = ahead.readBare(endsAt: position == .key ? .colon : .punctuation)
        }
        let text = view[at..<ahead.at].trimmed
        plainEnd = ahead.at
        guard DecimalText.isNumber(text, decimal: Unicode.Scalar(decimal)) else { return nil }
        // COPY also loads other programs' files, while --dialect says who wrote this one.
        let isFromCqlsh = format.isCqlsh && thousands == nil
        if commaCount == 0 {
            guard isFromCqlsh || thousands == "." || !FieldParser.isNumber(text) else { return nil }
        } else if !isFromCqlsh {
            let isSpaced = position == .key || hasSpacedSeparator(at: at - 2) || hasSpacedSeparator(at: ahead.at)
            // `[100,200]` is JSON unless the user has given the comma a meaning.
            guard isSpaced || thousands != nil || format.hasDecimalComma else { return nil }
            guard isSpaced, thousands != nil else {
                throw Invalid(
                    reason: "\(text.quoted) may be one number or several; put a space after a comma between elements, "
                        + "or load a file of cqlsh with `tholos import --dialect cqlsh`"
                )
            }
        }
        at = ahead.at
        return text
    }

    private var isBetweenDigits: Bool { at + 1 < view.count && view[at - 1] &- 0x30 <= 9 && view[at + 1] &- 0x30 <= 9 }

    private func hasSpacedSeparator(at index: Int) -> Bool {
        index >= 0 && index + 1 < view.count && ",:".utf8.contains(view[index]) && view[index + 1] == 0x20
    }

    /// cqlsh writes a null field as its NULL option, which is empty by default, or as Python's `None`.
    private static func isNull(_ text: ByteView, _ converter: ValueConverter, in position: Position) -> Bool {
        if text.isEmpty || (text.count == 4 && (text.isText("None") || text.text().lowercased() == "null")) { return true }
        return position == .field && converter.format.nulls.isChosen(text) && (converter.isText || !converter.accepts(text))
    }

    private mutating func convert(
        _ text: ByteView,
        kind: FieldKind,
        _ converter: ValueConverter,
        into data: inout ByteWriter
    ) throws(Invalid) {
        switch converter.convert(text, kind: kind, into: &data) {
        case .exact: return
        case .caution(let caution): result = .caution(caution)
        case .invalid(let problem): throw Invalid(reason: converter.reason(text, problem))
        }
    }

    private enum BareEnd { case punctuation, colon, colonAndSpace }

    private mutating func readBare(endsAt end: BareEnd) -> ByteView {
        let start = at
        scan: while at < view.count {
            switch Unicode.Scalar(view[at]) {
            case ",", "]", "}", ")": break scan
            case ":" where end == .colon || (end == .colonAndSpace && at + 1 < view.count && view[at + 1] == 0x20): break scan
            default: at += 1
            }
        }
        // In indented JSON, a line ends behind the last element.
        var last = at
        while last > start, view[last - 1] == 0x20 || view[last - 1] &- 9 <= 4 { last -= 1 }
        return view[start..<last]
    }

    /// Reads a text between two of the quote that stands here, in which that quote is doubled.
    private mutating func readCQLString() throws(Invalid) -> [UInt8] {
        let quote = view[at]
        var text: [UInt8] = []
        while let end = view.firstIndex(of: quote, from: at + 1) {
            text += view[at + 1..<end].buffer
            at = end + 1
            guard at < view.count, view[at] == quote else { return text }
            text.append(quote)
        }
        throw Invalid()
    }

    private mutating func readJSONString() throws(Invalid) -> [UInt8] {
        var scanner = JSONScanner(view.dropFirst(at))
        var text = ByteWriter()
        guard (try? scanner.string(into: &text)) != nil else { throw Invalid() }
        at += scanner.offset
        return text.array
    }
}
