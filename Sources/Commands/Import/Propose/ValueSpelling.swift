// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// Finds the option that would turn a column of texts, such as `8/15/14` or `$9.50`, into dates or numbers.
struct ValueSpelling {
    private static let datePatterns: [(text: String, pattern: DatePattern)] = {
        let numeric = ["%m/%d/%Y", "%d/%m/%Y", "%Y/%m/%d"].flatMap { order in
            ["/", ".", "-"].map { order.replacing("/", with: $0) }
        }
        let named = ["%d %b %Y", "%d-%b-%Y", "%b %d, %Y", "%b %d %Y", "%a, %d %b %Y"]
        let short = ["%m/%d/%y", "%d/%m/%y", "%d.%m.%y", "%m-%d-%y", "%d-%m-%y", "%d-%b-%y", "%d %b %y"]
        let all = (numeric + named + short).filter { $0 != "%Y-%m-%d" && $0 != "%m.%d.%Y" }
        return all.compactMap { text in (try? DatePattern(text)).map { (text, $0) } }
    }()

    private(set) var example: String?
    /// Whether every value so far is a time of day.
    private(set) var areTimes: Bool = true
    /// The distinct values, if they are few and short enough to stand for missing numbers.
    private(set) var placeholders: [[UInt8]]? = []
    /// The patterns that read every value so far.
    private var patterns: [(text: String, pattern: DatePattern)] = ValueSpelling.datePatterns
    private var unit: FieldUnit?
    /// The decimal separators under which every amount is a number.
    private var separators: [Unicode.Scalar] = [".", ","]
    private var needsSeparator: Bool = false

    /// Whether one `--date-format` reads every value so far.
    var areDates: Bool { !patterns.isEmpty }

    /// Looks at a value that is neither a number nor a date of ISO 8601.
    mutating func observe(_ field: ByteView, mayHaveUnit: Bool) {
        if example == nil {
            example = field.quoted
            let sign = field.text().first { $0.isCurrencySymbol || $0 == "%" }
            unit = mayHaveUnit ? sign.map { FieldUnit(slot: 0, text: Array($0.utf8)) } : nil
        }
        if areTimes { areTimes = TimeParser.timeOfDay(field) != nil }
        if let known = placeholders, !known.contains(where: { $0.elementsEqual(field.buffer) }) {
            let isWord = field.count <= 12 && !field.buffer.contains { $0 &- 0x30 <= 9 }
            placeholders = known.count < 3 && isWord ? known + [field.array] : nil
        }
        if !patterns.isEmpty { patterns.removeAll { if case .value = $0.pattern.match(field) { false } else { true } } }
        guard let number = unit?.number(in: field)?.digits else { return unit = nil }
        separators.removeAll { !DecimalText.isNumber(number, decimal: $0) }
        if !FieldParser.isNumber(number) { needsSeparator = true }
    }

    /// The words that follow "FIELD is text; ", or nil if no option converts all values.
    func advice(field: String) -> String? {
        guard let example else { return nil }
        if !patterns.isEmpty {
            return patterns.map { "--date-format '\($0.text)'" }.joined(separator: " or ") + " reads \(example) as a date"
        }
        guard let unit, !separators.isEmpty else { return nil }
        let argument = TableProposal.argument("\(field)=\(String(decoding: unit.text, as: UTF8.self))")
        let decimal = needsSeparator ? " " + separators.map { "--decimal \($0)" }.joined(separator: " or ") : ""
        return "--unit \(argument)\(decimal) reads \(example) as a number"
    }
}
