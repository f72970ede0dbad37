// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// JSON as DuckDB writes it. Unlike Extended JSON, no name has a special meaning, and it may be as deep as a syntax tree.
enum JSONTree: Sendable {
    struct Member: Sendable {
        let name: String
        let value: JSONTree
    }

    case null
    /// A string, or a number or boolean as it is written.
    case scalar(String)
    case array([JSONTree])
    case object([Member])

    private static let depthMax: Int = 1000

    init(parsing bytes: [UInt8]) throws {
        self = try bytes.withView { view in
            var scanner = JSONScanner(view)
            var buffer = ByteWriter()
            return try Self.read(&scanner, through: &buffer, depth: 0)
        }
    }

    private static func read(_ scanner: inout JSONScanner, through buffer: inout ByteWriter, depth: Int) throws -> JSONTree {
        guard depth < depthMax else { throw scanner.problem("it is nested more than \(depthMax) levels deep") }
        if scanner.take(UInt8(ascii: "[")) {
            var elements: [JSONTree] = []
            while !scanner.take(UInt8(ascii: "]")) {
                if !elements.isEmpty { try scanner.expect(UInt8(ascii: ",")) }
                elements.append(try read(&scanner, through: &buffer, depth: depth + 1))
            }
            return .array(elements)
        }
        if scanner.take(UInt8(ascii: "{")) {
            var members: [Member] = []
            while !scanner.take(UInt8(ascii: "}")) {
                if !members.isEmpty { try scanner.expect(UInt8(ascii: ",")) }
                let name = try string(&scanner, through: &buffer)
                try scanner.expect(UInt8(ascii: ":"))
                members.append(Member(name: name, value: try read(&scanner, through: &buffer, depth: depth + 1)))
            }
            return .object(members)
        }
        if scanner.peek() == UInt8(ascii: "\"") { return .scalar(try string(&scanner, through: &buffer)) }
        let literal = String(cql: try scanner.literal())
        return literal == "null" ? .null : .scalar(literal)
    }

    private static func string(_ scanner: inout JSONScanner, through buffer: inout ByteWriter) throws -> String {
        buffer.removeAll()
        try scanner.string(into: &buffer)
        return String(cql: buffer.view)
    }

    /// Null if there is no such member.
    subscript(name: String) -> JSONTree { members.first { $0.name == name }?.value ?? .null }

    var isNull: Bool { if case .null = self { true } else { false } }
    var text: String? { if case .scalar(let text) = self { text } else { nil } }
    var elements: [JSONTree] { if case .array(let elements) = self { elements } else { [] } }
    var members: [Member] { if case .object(let members) = self { members } else { [] } }
    var texts: [String] { elements.compactMap(\.text) }

    /// The values of its members, or its elements.
    var children: [JSONTree] { elements + members.map(\.value) }
    var descendants: [JSONTree] { children.flatMap { [$0] + $0.descendants } }

    /// With a string for each scalar.
    var json: String {
        switch self {
        case .null: "null"
        case .scalar(let text): JSONString.plain.quoted(text)
        case .array(let elements): "[" + elements.map(\.json).joined(separator: ",") + "]"
        case .object(let members):
            "{" + members.map { JSONString.plain.quoted($0.name) + ":" + $0.value.json }.joined(separator: ",") + "}"
        }
    }
}
