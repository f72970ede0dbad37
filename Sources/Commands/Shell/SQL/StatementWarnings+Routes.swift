// SPDX-License-Identifier: Apache-2.0

internal import CQL
internal import Model
import ShellLanguage
internal import ToolSupport

/// Warns of the queries whose meaning depends on who answers them. The node warns of the values that CQL selects.
extension StatementWarnings {
    /// Call it for a query that has been answered while the shell accepts SQL.
    func checkRoute(of statement: String, isByCQL: Bool) async {
        let words: [StatementWord] = SQLStatement.words(of: statement) ?? []
        let tables: [TableName] = words.indices.filter { words[$0].matches("FROM") || words[$0].matches("JOIN") }
            .compactMap { table(after: $0, in: words) }
        let filter: [StatementWord] = Array(words.drop { !$0.matches("WHERE") })
        var warnings: [String?] = [
            words.isEmpty ? nil : await doubleSlash(in: statement, tables), await timeAsText(in: words, tables),
        ]
        if isByCQL {
            warnings += [Self.truncatedQuotient(in: filter), Self.hiddenAlias(in: words), await floatBound(in: filter, tables)]
        } else {
            warnings += [await ignoredAnalyzer(in: filter, tables), await shortCast(in: words, tables)]
        }
        warnings.compactMap { $0 }.forEach(shell.warn)
        fieldsReadAsTimes = []
    }

    private func doubleSlash(in statement: String, _ tables: [TableName]) async -> String? {
        guard statement.contains("//") else { return nil }
        for match in statement.replacing(#/'[^']*'/#, with: "''").matches(of: #/[\w)"][ \t]*\/\/[ \t]*(\(|\w+)/#) {
            var isOperand: Bool = match.1 == "(" || match.1.first?.isNumber == true
            for table in tables where !isOperand { isOperand = await types(of: table)[match.1.lowercased()] != nil }
            if isOperand { return SQLDifference.doubleSlash.warning() }
        }
        return nil
    }

    private static func truncatedQuotient(in filter: [StatementWord]) -> String? {
        func integer(at index: Int, beside outer: Int) -> Int? {
            guard filter.indices.contains(index), filter[index].kind == .bare else { return nil }
            return filter.indices.contains(outer) && filter[outer].matches(".") ? nil : Int(filter[index].text)
        }
        for index in filter.indices where filter[index].matches("/") {
            let hasBrackets: Bool = filter[index - 1].matches(")") || filter.dropFirst(index + 1).first?.matches("(") == true
            if hasBrackets, !filter.contains(where: { $0.matches(".") }) {
                return SQLDifference.truncatedBound.warning("a quotient of integers", "an integer", "one operand with .0")
            }
            guard let left = integer(at: index - 1, beside: index - 2), let right = integer(at: index + 1, beside: index + 2),
                right > 0, left % right != 0
            else { continue }
            return SQLDifference.truncatedBound.warning("\(left) / \(right)", "\(left / right)", "\(left).0")
        }
        return nil
    }

    /// Only the stored values decide whether these matter, so a session hears of each once.
    private func floatBound(in filter: [StatementWord], _ tables: [TableName]) async -> String? {
        guard let table = tables.first else { return nil }
        for index in filter.indices where filter[index].isName {
            let (sign, number): (String, String) = Self.bound(in: filter.dropFirst(index + 1))
            guard !sign.isEmpty, let value = Double(number), value == 0 || number.lowercased().contains("e"),
                let type = await types(of: table)[filter[index].name], type == "float" || type == "double"
            else { continue }
            let name: String = CQLIdentifier.quotedIfNeeded(filter[index].name)
            var warning: String?
            if value != 0 {
                if type == "float", Double(Float(value)) != value { warning = SQLDifference.floatLiteral.warning(name) }
            } else if sign == "=" {
                warning = SQLDifference.negativeZero.warning(name, "\(name) >= -0.0 AND \(name) <= 0")
            } else if case let zero = sign == "<" || sign == ">=" ? -0.0 : 0.0, zero.sign != value.sign {
                warning = SQLDifference.negativeZero.warning(name, "\(name) \(sign) \(zero)")
            }
            if let warning, givenOnce.insert("\(table) \(warning)").inserted { return warning }
        }
        return nil
    }

    /// The operator and the number that follow a column. Of BETWEEN that is its lower bound, and of a list its zero.
    private static func bound(in words: ArraySlice<StatementWord>) -> (sign: String, number: String) {
        func number(_ rest: ArraySlice<StatementWord>) -> String {
            rest.prefix { $0.text.first?.isNumber == true || $0.matches("-") || $0.matches(".") }.map(\.text).joined()
        }
        if words.first?.matches("BETWEEN") == true { return (">=", number(words.dropFirst())) }
        if words.first?.matches("IN") == true {
            let listed: [String] = words.dropFirst(2).prefix { !$0.matches(")") }.split { $0.matches(",") }.map(number)
            return ("=", listed.first { Double($0) == 0 } ?? "")
        }
        let sign: String = words.prefix { ["<", ">", "="].contains(where: $0.matches) }.map(\.text).joined()
        return (sign, number(words.dropFirst(sign.count)))
    }

    private func shortCast(in words: [StatementWord], _ tables: [TableName]) async -> String? {
        /// The last words of what is cast to the type without a precision.
        func operands(castTo type: String) -> [StatementWord] {
            words.indices.dropFirst(3).compactMap { index in
                let next: StatementWord? = words.dropFirst(index + 1).first
                guard words[index].matches(type), next?.matches("(") != true else { return nil }
                if words[index - 1].matches(":") { return words[index - 3] }
                return words[index - 1].matches("AS") && next?.matches(")") == true ? words[index - 2] : nil
            }
        }
        if !operands(castTo: "decimal").isEmpty { return SQLDifference.preciseCast.warning("decimal", "three", "decimal(38, 10)") }
        let multiplies: Bool = zip(words, words.dropFirst()).contains { left, right in
            ["*", "/", "%"].contains {
                (left.matches(")") || left.matches("varint")) && right.matches($0) || left.matches($0) && right.matches("cast")
            }
        }
        if multiplies, !operands(castTo: "varint").isEmpty { return SQLDifference.exactProduct.warning() }
        // Only a column of that type has nanoseconds.
        for operand in operands(castTo: "time") where operand.isName {
            for table in tables where await types(of: table)[operand.name] == "time" {
                return SQLDifference.preciseCast.warning("time", "six", "time_ns")
            }
        }
        return nil
    }

    private static func hiddenAlias(in words: [StatementWord]) -> String? {
        let order: [String] = words.drop { !$0.matches("ORDER") }.filter(\.isName).map(\.name)
        let selectors: [StatementWord] = Array(words.prefix { !$0.matches("FROM") })
        for index in selectors.indices.dropFirst().dropLast() where selectors[index].matches("AS") {
            let alias: String = selectors[index + 1].name
            let isColumn: Bool =
                index > 1 && selectors[index - 1].name == alias
                && ["SELECT", "DISTINCT", ","].contains(where: selectors[index - 2].matches)
            guard order.contains(alias), !isColumn else { continue }
            return SQLDifference.hiddenAlias.warning(alias)
        }
        return nil
    }

    private func ignoredAnalyzer(in filter: [StatementWord], _ tables: [TableName]) async -> String? {
        guard filter.contains(where: { $0.kind == .string }) else { return nil }
        for table in tables {
            for index in await indexes(of: table)
            where index.isAnalyzed
                && zip(filter, filter.dropFirst()).contains(where: { $0.isName && $0.name == index.column && !$1.matches(")") })
            {
                return SQLDifference.analyzedText.warning(index.column)
            }
        }
        return nil
    }
}
