// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes

/// Parses the stages of a pipeline, of which the first may be a text or a near search, and lets the others see its metadata.
///
/// If they use `$meta`, each document carries the values in a hidden first field. So they pass through sorts and their files
/// like any other field. Stages that reshape documents put the field back, and it is removed before documents leave.
enum MetadataFlow {
    private static let fieldName: String = "\u{1}metadata"

    /// - Parameters:
    ///   - carried: what the input's documents have in their hidden field already.
    ///   - followsSearch: whether the input is that of a search, even if it carries nothing.
    static func stages(
        _ fields: some Collection<Field>,
        _ outer: QueryContext,
        carried: [Metadata.Kind] = [],
        followsSearch: Bool = false
    ) throws -> [any Stage] {
        var (context, rest, stages) = (outer, Array(fields)[...], [any Stage]())
        let isReturned = outer.metadata.isReturned
        if !carried.isEmpty {
            context.metadata = Self.carried(carried)
            if !isRead(by: rest, outer) { stages = finish(&context) }
        } else if followsSearch {
            if !context.metadata.isEmpty { context.metadata = Metadata() }
        } else if !context.metadata.isInherited {
            if !context.metadata.isEmpty { context.metadata = Metadata() }
            stages = try search(&rest, &context, isReturned: isReturned)
        }
        let lastUse = isReturned ? .max : context.metadata.isCarried ? rest.lastIndex(where: mentionsMetadata) ?? 0 : 0
        for (index, field) in zip(rest.indices, rest) {
            let name = field.name
            guard name != "$geoNear" else { throw DocumentError(40603, "$geoNear must be the first stage") }
            guard name != "$match" || !hasText(field) else {
                throw DocumentError(17313, "$match with $text must be the first stage")
            }
            if name == "$out" || name == "$merge" || name == "$unionWith" && (index >= lastUse || !isSearch(union: field)) {
                stages += finish(&context)
            }
            // Each change copies the context.
            if context.metadata.isInherited != (name == "$facet") { context.metadata.isInherited.toggle() }
            let wantsMetadata = name == "$unionWith" && context.metadata.isCarried
            if context.metadata.isReturned != wantsMetadata { context.metadata.isReturned.toggle() }
            let parsed = try StageTable.parse(field, context)
            stages += context.metadata.isCarried ? parsed.map(keepingMetadata) : parsed
        }
        return isReturned ? stages : stages + finish(&context)
    }

    /// Whether the stages after a search, or the caller of their pipeline, use its metadata.
    static func isRead(by stages: ArraySlice<Field>, _ context: QueryContext) -> Bool {
        context.metadata.isReturned || stages.contains(where: mentionsMetadata)
    }

    /// The metadata of documents that have these values in their hidden field.
    static func carried(_ kinds: [Metadata.Kind]) -> Metadata {
        var metadata: Metadata = Metadata(isCarried: true)
        for kind in kinds { metadata.sources[kind] = { value(kind, in: $0) } }
        return metadata
    }

    /// What the search at the start of a pipeline says of each document; nil if there is no search.
    static func kind(searchedBy stages: [Field]) -> Metadata.Kind? {
        guard let first = stages.first(where: { $0.name != "$match" || $0.subdocument?.isEmpty != true }) else { return nil }
        switch first.name {
        case "$match": return hasText(first) ? .textScore : nil
        case "$geoNear": return .geoNearDistance
        case VectorSearchStage.name: return .vectorSearchScore
        case SearchStage.name: return .searchScore
        default: return FusionStage.names.contains(first.name) ? .score : nil
        }
    }

    /// The document with a hidden field of values by `Metadata.Kind`.
    static func attaching(_ values: [(String, Value)], to document: Document) -> Document {
        var builder = DocumentBuilder()
        for (name, value) in values { builder.append(name, value) }
        // As binary data, so that no stage looks into it.
        return prepending(.wrapping(.binary(subtype: 0, builder.finish().array), name: fieldName), to: document)
    }

    /// The document without the hidden field.
    static func stripped(_ document: Document) -> Document {
        guard let first = hiddenField(of: document) else { return document }
        var builder = DocumentBuilder(capacity: document.size)
        builder.append(fieldsOf: document, in: 4 + first.bytes.count..<document.size - 1)
        return builder.finish()
    }

    /// Takes the first stage if it is a search.
    private static func search(
        _ fields: inout ArraySlice<Field>,
        _ context: inout QueryContext,
        isReturned: Bool
    ) throws -> [any Stage] {
        let start = fields.drop { $0.name == "$match" && $0.subdocument?.isEmpty == true }
        guard let first = start.first else { return [] }
        let (filter, metadata, annotation): (Filter, Metadata, TransformStage?)
        if first.name == "$geoNear" {
            let stage = try GeoNearStage(first, context)
            (filter, metadata, annotation) = (stage.filter, stage.metadata, stage.annotation)
        } else if first.name == "$match", let conditions = first.subdocument, hasText(first) {
            filter = try Filter(conditions, context: context, allows: [.all, .text])
            (metadata, annotation) = (Metadata(filter), nil)
        } else {
            return []
        }
        fields = start.dropFirst()
        let match = MatchStage(filter: filter, context: context)
        guard isReturned || fields.contains(where: mentionsMetadata) else { return [match] + (annotation.map { [$0] } ?? []) }
        let attach = TransformStage(context: context) { document, _ in
            let values = try Metadata.Kind.allCases.compactMap { kind in
                try metadata.sources[kind]?(document).map { (kind.rawValue, $0) }
            }
            return attaching(values, to: try annotation?.transform(document, nil) ?? document)
        }
        context.metadata.isCarried = true
        for kind in metadata.sources.keys { context.metadata.sources[kind] = { value(kind, in: $0) } }
        return [match, attach]
    }

    private static func finish(_ context: inout QueryContext) -> [any Stage] {
        defer { if !context.metadata.isEmpty { context.metadata = Metadata() } }
        return context.metadata.isCarried ? [TransformStage(context: context) { document, _ in stripped(document) }] : []
    }

    private static func keepingMetadata(_ stage: any Stage) -> any Stage {
        guard let inner = stage as? TransformStage else { return stage }
        return TransformStage(context: inner.context) { document, _ in
            let result = try inner.transform(document, nil)
            guard hiddenField(of: result) == nil, let hidden = hiddenField(of: document) else { return result }
            return prepending(hidden, to: result)
        }
    }

    private static func hiddenField(of document: Document) -> Field? {
        document.first.flatMap { $0.type == .binary && $0.nameBytes.buffer.elementsEqual(fieldName.utf8) ? $0 : nil }
    }

    private static func prepending(_ field: Field, to document: Document) -> Document {
        var builder = DocumentBuilder(capacity: field.bytes.count + document.size)
        builder.append(field)
        builder.append(contentsOf: document)
        return builder.finish()
    }

    /// A stored document could imitate the field, so its bytes are validated.
    private static func value(_ kind: Metadata.Kind, in document: Document) -> Value? {
        guard case .binary(_, let bytes)? = hiddenField(of: document)?.value else { return nil }
        return bytes.withView { try? Document(validating: $0) }?[kind.rawValue]
    }

    private static func mentionsMetadata(_ field: Field) -> Bool {
        field.name == "$meta" || isSearchSummary(field) || field.container?.contains(where: mentionsMetadata) == true
    }

    static func mentionsSearchSummary(_ field: Field) -> Bool {
        isSearchSummary(field) || field.container?.contains(where: mentionsSearchSummary) == true
    }

    private static func isSearchSummary(_ field: Field) -> Bool {
        field.stringBytes?.buffer.starts(with: "$$SEARCH_META".utf8) == true
    }

    /// As in MongoDB, metadata outlasts `$unionWith` only if both sides have it.
    private static func isSearch(union: Field) -> Bool {
        guard let first = union.subdocument?.field("pipeline")?.elements?.first?.subdocument?.first else { return false }
        return kind(searchedBy: [first]) != nil
    }

    private static func hasText(_ filter: Field) -> Bool {
        filter.subdocument?.contains { field in
            field.nameBytes.buffer.first == UInt8(ascii: "$")
                && (field.name == "$text"
                    || (["$and", "$or", "$nor"].contains(field.name) && field.elements?.contains(where: hasText) == true))
        } ?? false
    }
}
