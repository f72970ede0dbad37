// SPDX-License-Identifier: Apache-2.0

package import BSON

/// Reshapes documents: the projection of `find`, and the stages `$project`, `$addFields` and `$unset`.
package struct Projection: Sendable {
    private let root: ProjectionNode
    private let mode: ProjectionNode.Mode
    private let selections: [ArraySelection]
    /// After a search, makes the same projection with the metadata of a given document.
    private var withMetadata: (@Sendable (Document) throws(DocumentError) -> Projection)?

    /// - Parameter filter: decides which element the positional operator `$` selects.
    package init(find specification: Document, filter: Filter, context: QueryContext) throws(DocumentError) {
        self = try withDocumentError { try Projection(specification, ProjectionParser(context, filter: filter)) }
        guard filter.needsIndex, computes else { return }
        withMetadata = { match throws(DocumentError) in
            var fixed = context
            for (kind, source) in context.metadata.sources {
                // Swift 6.3 crashes if this closure is assigned to the subscript directly.
                let ofMatch: Metadata.Source = { _ throws(DocumentError) in try source(match) }
                fixed.metadata.sources[kind] = ofMatch
            }
            return try Projection(find: specification, filter: filter, context: fixed)
        }
    }

    init(project specification: Document, context: QueryContext) throws {
        guard !specification.isEmpty else { throw DocumentError(51272, "$project needs at least one field") }
        try self.init(specification, ProjectionParser(context, filter: nil))
    }

    init(addFields specification: Document, context: QueryContext) throws {
        (root, mode, selections) = (try ProjectionParser(context, filter: nil).parseAdditions(specification), .addition, [])
    }

    private init(_ specification: Document, _ parser: consuming ProjectionParser) throws {
        mode = try parser.parse(specification)
        (root, selections) = (parser.root, parser.selections)
    }

    /// Whether it drops the fields that it does not name.
    var isInclusion: Bool { mode == .inclusion }

    var computes: Bool { root.computes }

    /// Projects an updated document. Its score and distance are those of `match`, the version that the search found.
    package func apply(to document: Document, foundAs match: Document) throws(DocumentError) -> Document {
        guard let withMetadata else { return try apply(to: document) }
        return try withMetadata(match).apply(to: document)
    }

    package func apply(to document: Document) throws(DocumentError) -> Document {
        try withDocumentError {
            var builder = DocumentBuilder(capacity: isInclusion ? 128 : min(document.size + 64, 4096))
            try root.write(document, mode, scope: Scope(root: document), to: &builder)
            var result = builder.finish()
            for selection in selections { result = try selection.apply(to: result, original: document) }
            return root.computes ? try ValueLimits.checked(result) : result
        }
    }
}
