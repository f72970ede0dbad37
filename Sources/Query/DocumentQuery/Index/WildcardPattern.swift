// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Environment

/// The wildcard field of an index such as `{"ship.$**": 1}`, with its `wildcardProjection`.
///
/// Each value at a path that it holds has a term: the key of its dotted path, then its own. Documents and arrays are entered,
/// except an array within an array. Under one path, the terms are those of a sparse index on that path, without the documents:
/// only one that has no other term counts as the empty document.
struct WildcardPattern: Sendable, Equatable {
    private static let id: [[UInt8]] = [Array("_id".utf8)]

    /// It holds what is at or below one of these paths, but not at or below an excluded one.
    ///
    /// Both are sorted.
    private let included: [[[UInt8]]]
    private let excluded: [[[UInt8]]]

    /// - Parameter others: the paths of the other fields of the index, which the wildcard must not hold.
    init(path: QueryPath, projection: Document?, others: [QueryPath]) throws(DocumentError) {
        let root = Array(path.components.dropLast())
        guard projection == nil || (root.isEmpty && projection?.isEmpty == false) else {
            throw DocumentError(.failedToParse, "wildcardProjection must not be empty, and needs the key \"$**\"")
        }
        guard projection != nil || !root.isEmpty || others.isEmpty else {
            throw IndexSpecification.refusal("\"$**\" beside other fields needs a wildcardProjection that leaves those out")
        }
        var flags: [(path: [[UInt8]], isIncluded: Bool)] = []
        if let projection {
            _ = try withDocumentError { try Projection(project: Self.withoutExpressions(projection), context: QueryContext()) }
            flags = Self.flags(of: projection, below: []).sorted {
                $0.path.lexicographicallyPrecedes($1.path) { $0.lexicographicallyPrecedes($1) }
            }
        }
        // `_id` may go against the other fields, and is left out unless it is named.
        let includes = (flags.first { $0.path != Self.id } ?? flags.first)?.isIncluded ?? false
        let namesID = flags.contains { $0.path[0] == Self.id[0] }
        included = includes ? flags.filter(\.isIncluded).map(\.path) : [root]
        excluded = includes || !root.isEmpty ? [] : (namesID ? [] : [Self.id]) + flags.filter { !$0.isIncluded }.map(\.path)
        for other in others where holds(other.components) || (!includes && projection != nil && other.isID && !namesID) {
            let code: ErrorCode =
                projection == nil ? 7_246_204 : includes ? 7_246_208 : flags.count == 1 && namesID ? 7_246_210 : 7_246_209
            throw DocumentError(code, "\(other.text.excerpt) is a field of the index, so its wildcard must leave that out")
        }
    }

    private static func withoutExpressions(_ projection: Document) throws(DocumentError) -> Document {
        for field in projection where field.type != .bool && !field.type.isNumber {
            guard let inner = field.subdocument, inner.first?.name.startsWithDollar != true else {
                throw field.unexpected("1 or 0 in a wildcardProjection", code: 51271)
            }
            _ = try withoutExpressions(inner)
        }
        return projection
    }

    private static func flags(of projection: Document, below prefix: [[UInt8]]) -> [(path: [[UInt8]], isIncluded: Bool)] {
        projection.flatMap { field in
            let path = prefix + QueryPath(field.nameBytes).components
            return field.subdocument.map { flags(of: $0, below: path) } ?? [(path, field.value.isTruthy)]
        }
    }

    /// The bytes that the terms of a path begin with.
    static func termPrefix(_ path: QueryPath) -> [UInt8] { termPrefix(path.text) }

    private static func termPrefix(_ path: String) -> [UInt8] { OrderedKey.encode(.string(path)) }

    /// The terms of all paths below one.
    static func range(below path: QueryPath) -> TermRange {
        TermRange(
            lower: termPrefix(QueryPath(components: path.components + [[]])),
            upper: OrderedKey.encode(.string(path.text + "/"))
        )
    }

    private func holds(_ path: [[UInt8]]) -> Bool {
        included.contains(where: path.starts) && !excluded.contains(where: path.starts)
    }

    /// Whether the index has the values that a filter finds at this path.
    func covers(_ path: QueryPath) -> Bool { holds(path.components) && !path.hasPosition }

    /// Passes on the values of a document, each after its path, until `body` returns false.
    ///
    /// - Returns: how many there were, and whether one of their paths meets an array.
    func forEachValue(in document: Document, _ body: (KeyPattern.Place) -> Bool) -> (count: Int, meetsArray: Bool) {
        var (count, meetsArray, goesOn) = (0, false, true)
        // The names of the present path, which point into the document, and the same with dots between them.
        var path: [ByteView] = []
        var dotted: ByteWriter = ByteWriter(capacity: 64)
        let pathWork: Int = 16 + 4 * (included.count + excluded.count)
        /// Whether one of it and the present path begins with the other.
        func agrees(_ other: [[UInt8]]) -> Bool {
            (0..<min(other.count, path.count)).allSatisfy { step in other[step].withView { $0.equals(path[step]) } }
        }
        func emit(_ field: Field?, or value: Value = .null, isHeld: Bool) {
            goesOn = goesOn && Work.charge(pathWork + 2 * (field?.payload.count ?? 0))
            guard goesOn, isHeld else { return }
            count += 1
            goesOn = body(
                .derived(field?.value ?? value, prefix: Self.termPrefix(String(decoding: dotted.view.buffer, as: UTF8.self)))
            )
        }
        func visit(_ field: Field, isHeld: Bool) {
            guard let children = field.subdocument else { return emit(field, isHeld: isHeld) }
            let before = count
            visit(children: children)
            if count == before { emit(nil, or: [:], isHeld: isHeld) }
        }
        func visit(children: Document) {
            let length: Int = dotted.count
            for child in children {
                goesOn = goesOn && Work.charge(pathWork)
                guard goesOn else { return }
                if !path.isEmpty { dotted.append(UInt8(ascii: ".")) }
                dotted.append(child.nameBytes)
                path.append(child.nameBytes)
                defer {
                    path.removeLast()
                    dotted.truncate(to: length)
                }
                let isHeld: Bool =
                    included.contains { $0.count <= path.count && agrees($0) }
                    && !excluded.contains { $0.count <= path.count && agrees($0) }
                guard isHeld || included.contains(where: { $0.count >= path.count && agrees($0) }) else { continue }
                guard let elements = child.elements else {
                    visit(child, isHeld: isHeld)
                    continue
                }
                meetsArray = true
                if elements.isEmpty { emit(nil, or: .undefined, isHeld: isHeld) }
                for element in elements {
                    guard goesOn else { return }
                    visit(element, isHeld: isHeld)
                }
            }
        }
        withExtendedLifetime(document) { visit(children: document) }
        return (count, meetsArray)
    }
}
