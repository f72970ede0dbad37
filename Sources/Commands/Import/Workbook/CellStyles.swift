// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// What a number in a cell means. Only its display format tells a date from an amount.
enum NumberFormat {
    case number, date, timestamp, time
    /// Hours that may exceed a day, as in `[h]:mm`.
    case elapsed

    /// A format that is known by its number alone. Those from 27 to 36 and from 50 on are East Asian and Thai.
    init(builtIn id: Int) {
        switch id {
        case 14...17, 27...31, 34...36, 50...58, 71...74, 81: self = .date
        case 22, 77: self = .timestamp
        case 18...21, 32, 33, 45, 47, 75, 76, 78, 80: self = .time
        case 46, 79: self = .elapsed
        default: self = .number
        }
    }

    /// A format such as `[$-409]d-mmm-yy;@`.
    init(code: String) {
        var symbols = ""
        var isElapsed = false
        var rest = Substring(code.lowercased().replacing("general", with: "#"))
        while let character = rest.popFirst() {
            switch character {
            case "\\", "_", "*": rest = rest.dropFirst()
            case "\"": rest = rest.drop { $0 != "\"" }.dropFirst()
            case "[":
                let word = rest.prefix { $0 != "]" }
                if !word.isEmpty, word.allSatisfy("hms".contains) { isElapsed = true }
                rest = rest.dropFirst(word.count + 1)
            // The first section that shows the value decides.
            case ";" where symbols.contains(where: "0#?ymdhs".contains): rest = ""
            default: symbols.append(character)
            }
        }
        let hasTime = symbols.contains(where: "hs".contains)
        if isElapsed {
            self = .elapsed
        } else if symbols.contains(where: "#?".contains)
            || symbols.contains("0") && !symbols.contains(":") && !symbols.contains("s.0")
        {
            // Libraries let units such as that of `0.0 km` pass without quotes.
            self = symbols.contains("yy") ? .date : .number
        } else if symbols.contains(where: "yd".contains) {
            self = hasTime ? .timestamp : .date
        } else {
            self = hasTime ? .time : symbols.contains("m") ? .date : .number
        }
    }
}

/// The number formats of a workbook's cell styles.
final class CellStyles: XMLHandler {
    private var custom: [Int: NumberFormat] = [:]
    private var digitCounts: [Int: Int] = [:]
    private var formatIDs: [Int] = []
    /// Named styles and conditional formats have the same elements in other lists.
    private var openList: String?

    /// Nil if the workbook lacks the style.
    subscript(index: Int) -> NumberFormat? {
        guard index >= 0, index < formatIDs.count else { return index == 0 ? .number : nil }
        return custom[formatIDs[index]] ?? NumberFormat(builtIn: formatIDs[index])
    }

    /// The number of digits in a format for codes, such as `00000` or `000-00-0000`; nil for any other.
    func digitCount(_ index: Int) -> Int? { formatIDs.indices.contains(index) ? digitCounts[formatIDs[index]] : nil }

    private static func digitCount(code: String) -> Int? {
        let section = code.prefix { $0 != ";" }
        let count = section.count { $0 == "0" }
        return (2...255).contains(count) && section.allSatisfy("0-\\\" ".contains) ? count : nil
    }

    func begin(_ name: String, _ attributes: XMLAttributes) throws(WorkbookError) {
        switch name {
        case "numFmts", "cellXfs": openList = name
        case "numFmt" where openList == "numFmts":
            if let id = attributes.integer("numFmtId") {
                let code = attributes.text("formatCode")
                custom[id] = code.map(NumberFormat.init(code:))
                digitCounts[id] = code.flatMap(Self.digitCount(code:))
            }
            try WorkbookError.check(custom.count, atMost: WorkbookLimits.listCount, "number formats")
        case "xf" where openList == "cellXfs":
            formatIDs.append(attributes.integer("numFmtId") ?? 0)
            try WorkbookError.check(formatIDs.count, atMost: WorkbookLimits.styleCount, "cell styles")
        default: break
        }
    }

    func end(_ name: String, text: ByteView) {
        if name == openList { openList = nil }
    }
}
