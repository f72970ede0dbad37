// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes

/// The `arrayFilters` of an update: the conditions that choose elements for `$[identifier]`.
struct ArrayFilters: Sendable {
    private var filters: [String: Filter] = [:]

    init() {}

    init(_ specifications: [Document], context: QueryContext) throws(DocumentError) {
        for specification in specifications {
            try charge(128 + specification.size)
            let filter = try Filter(specification, context: context, allows: [])
            let identifiers = Set(filter.paths.map { String(decoding: $0.utf8.prefix { $0 != UInt8(ascii: ".") }, as: UTF8.self) })
            guard identifiers.count == 1, let identifier = identifiers.first else {
                throw DocumentError(
                    .failedToParse,
                    "an array filter",
                    needs: "exactly one identifier",
                    got: .document(specification)
                )
            }
            guard identifier.first?.isLowercase == true, identifier.allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber) })
            else {
                let needs = "an identifier of letters and digits that begins with a lowercase letter"
                throw DocumentError(.badValue, "an array filter", needs: needs, got: .string(identifier))
            }
            guard filters.updateValue(filter, forKey: identifier) == nil else {
                throw DocumentError(
                    .failedToParse,
                    "two array filters have the identifier \(ExtendedJSON.excerpt(.string(identifier)))"
                )
            }
        }
    }

    /// Requires a filter for each identifier in the path.
    func checkIdentifiers(in path: UpdatePath) throws(DocumentError) {
        for identifier in Self.identifiers(in: path) where filters[identifier] == nil {
            throw DocumentError(
                .badValue,
                "the path \(path) needs an array filter for \(ExtendedJSON.excerpt(.string(identifier)))"
            )
        }
    }

    func checkAllUsed(by operations: [UpdateOperation]) throws(DocumentError) {
        guard !filters.isEmpty,
            let unused = Set(filters.keys).subtracting(operations.flatMap { Self.identifiers(in: $0.path) }).min()
        else { return }
        throw DocumentError(.failedToParse, "no update path uses the array filter for \(ExtendedJSON.excerpt(.string(unused)))")
    }

    /// The children `$[]` and `$[identifier]` of a node that apply to an element.
    func children(of node: UpdateNode, matching element: Field) throws(DocumentError) -> [UpdateNode] {
        guard node.children.first?.component.kind == .elements else { return [] }
        var matching: [UpdateNode] = []
        for child in node.children {
            try charge(16 + (element.bytes.count + child.component.name.utf8.count) / 16)
            let identifier = child.component.identifier
            if let filter = filters[identifier] {
                var holder = DocumentBuilder(capacity: element.bytes.count + 32)
                holder.append(identifier, valueOf: element)
                guard try filter.matches(holder.finish()) else { continue }
            }
            matching.append(child)
        }
        return matching
    }

    private static func identifiers(in path: UpdatePath) -> [String] {
        path.components.filter { $0.kind == .elements }.map(\.identifier).filter { !$0.isEmpty }
    }
}
