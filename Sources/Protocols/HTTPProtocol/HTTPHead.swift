// SPDX-License-Identifier: Apache-2.0

/// The start line and the headers of a request or a response.
package struct HTTPHead: Sendable, Equatable {
    package enum StartLine: Sendable, Equatable {
        case request(method: String, target: String)
        case response(status: Int)
    }

    struct Field: Equatable {
        let name: String
        let value: String
    }

    package let startLine: StartLine
    private(set) var fields: [Field] = []

    package init(_ startLine: StartLine) { self.startLine = startLine }

    package mutating func add(_ name: String, _ value: String) { fields.append(Field(name: name, value: value)) }

    /// The values of a header, in the order sent. Names are case-insensitive.
    package func values(of name: String) -> [String] {
        let wanted = name.lowercased()
        return fields.filter { $0.name.utf8.count == wanted.utf8.count && $0.name.lowercased() == wanted }.map(\.value)
    }
}
