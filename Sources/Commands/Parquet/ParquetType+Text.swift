// SPDX-License-Identifier: Apache-2.0

internal import Model

/// The text of a type is DuckDB's, where a field may also be followed by `SPARSE` and by `FROM "CQL type"`.
extension ParquetType: LosslessStringConvertible {
    package var description: String {
        switch self {
        case .scalar(let scalar): scalar.rawValue
        case .decimal(let precision, let scale): "DECIMAL(\(precision),\(scale))"
        case .list(let element): "\(element)[]"
        case .map(let key, let value): "MAP(\(key), \(value))"
        case .record(let fields): "STRUCT(" + fields.map(Self.description).joined(separator: ", ") + ")"
        }
    }

    private static func description(of field: Field) -> String {
        let origin = field.origin.map { " FROM " + CQLIdentifier.quoted($0) } ?? ""
        return "\(CQLIdentifier.quoted(field.name)) \(field.type)\(field.isSparse ? " SPARSE" : "")\(origin)"
    }

    /// Nil for a type that is not supported.
    package init?(_ text: String) { self.init(text, depthMax: Self.depthMax) }

    init?(_ text: String, depthMax: Int) {
        var parser = Parser(rest: Array(text.utf8)[...], depthMax: depthMax)
        guard let type = parser.type(depth: 0), parser.rest.isEmpty else { return nil }
        self = type
    }

    /// How deep lists, maps and records may be nested in a file, with its row as the first level.
    package static let depthMax: Int = 24

    private struct Parser {
        private static let longestFirst: [Scalar] = Scalar.allCases.sorted { $0.rawValue.count > $1.rawValue.count }

        var rest: ArraySlice<UInt8>
        let depthMax: Int

        mutating func type(depth: Int) -> ParquetType? {
            guard depth <= depthMax, var type = element(depth: depth) else { return nil }
            var depth = depth
            while take("[]") {
                depth += 1
                guard depth <= depthMax else { return nil }
                type = .list(type)
            }
            return type
        }

        private mutating func element(depth: Int) -> ParquetType? {
            if take("DECIMAL(") {
                guard let precision = Int(text(upTo: ",")), take(","), let scale = Int(text(upTo: ")")), take(")") else {
                    return nil
                }
                return .decimal(precision: precision, scale: scale)
            }
            if take("MAP(") {
                guard let key = type(depth: depth + 1), take(", "), let value = type(depth: depth + 1), take(")") else {
                    return nil
                }
                return .map(key, value)
            }
            guard take("STRUCT(") else { return Self.longestFirst.first { take($0.rawValue) }.map(ParquetType.scalar) }
            var fields: [Field] = []
            repeat {
                let name = name()
                guard take(" "), let type = type(depth: depth + 1) else { return nil }
                var field = Field(name, type)
                field.isSparse = take(" SPARSE")
                if take(" FROM ") { field.origin = self.name() }
                fields.append(field)
            } while take(", ")
            return take(")") ? .record(fields) : nil
        }

        private mutating func name() -> String {
            guard take("\"") else { return text(upTo: " ") }
            var parts = [text(upTo: "\"")]
            while take("\""), take("\"") { parts.append(text(upTo: "\"")) }
            return parts.joined(separator: "\"")
        }

        private mutating func text(upTo end: Unicode.Scalar) -> String {
            let bytes = rest.prefix { $0 != UInt8(ascii: end) }
            rest = rest.dropFirst(bytes.count)
            return String(decoding: bytes, as: UTF8.self)
        }

        private mutating func take(_ word: String) -> Bool {
            guard rest.starts(with: word.utf8) else { return false }
            rest = rest.dropFirst(word.utf8.count)
            return true
        }
    }
}
