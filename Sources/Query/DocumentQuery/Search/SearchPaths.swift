// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// The option `path`: the dotted paths of fields, or patterns in which `*` stands for any text.
struct SearchPaths {
    private var named: [[UInt8]] = []
    /// Each as the texts around its stars.
    private var patterns: [[ArraySlice<UInt8>]] = []

    init(_ options: SearchOptions) throws(DocumentError) {
        for value in try options.require("path", options.list("path")) {
            if let path = value.asString {
                named.append(Array(path.utf8))
                continue
            }
            guard value.asDocument != nil else { throw options.wrong("path", needs: "a string, a document or an array of them") }
            let path = try SearchOptions(
                value,
                named: "\(options.name).path",
                known: ["value", "wildcard"],
                unsupported: ["multi"]
            )
            if let pattern = try path.string("wildcard") {
                guard path["value"] == nil else { throw SearchOptions.mistake("\(path.name) takes either value or wildcard") }
                patterns.append(Array(pattern.utf8).split(separator: UInt8(ascii: "*"), omittingEmptySubsequences: false))
            } else {
                named.append(Array(try path.require("value", path.string("value")).utf8))
            }
        }
    }

    /// Whether an operator has a wildcard path anywhere.
    static func hasWildcard(_ field: Field) -> Bool {
        field.name == "wildcard" && field.type == .string || field.container?.contains(where: hasWildcard) == true
    }

    /// The named paths, and those of `known` that a pattern matches, each once.
    func resolved(among known: [[UInt8]]) throws(DocumentError) -> [[UInt8]] {
        try charge(16 * known.count * patterns.count)
        guard named.count > 1 || !patterns.isEmpty else { return named }
        var seen: Set<[UInt8]> = []
        return (named + known.filter(matchesPattern)).filter { seen.insert($0).inserted }
    }

    func contains(_ path: [UInt8]) -> Bool { named.contains(path) || matchesPattern(path) }

    private func matchesPattern(_ path: [UInt8]) -> Bool {
        patterns.contains { parts in
            guard let first = parts.first, let last = parts.last, parts.count > 1 else { return path.elementsEqual(parts[0]) }
            guard path.count >= first.count + last.count, path.starts(with: first), path.suffix(last.count) == last else {
                return false
            }
            var rest: ArraySlice<UInt8> = path.dropFirst(first.count).dropLast(last.count)
            for part in parts.dropFirst().dropLast() where !part.isEmpty {
                guard let start = rest.indices.first(where: { rest[$0...].starts(with: part) }) else { return false }
                rest = rest[(start + part.count)...]
            }
            return true
        }
    }
}
