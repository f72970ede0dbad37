// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery

/// The pipeline that drivers send for `countDocuments`, which runs like the command `count`.
struct CountDocuments {
    private static let group: Document = ["$group": ["_id": 1, "n": ["$sum": 1]]]

    private let match: Document

    /// Nil for any other `aggregate`.
    init?(_ invocation: Invocation) {
        let arguments = invocation.arguments
        guard var stages = arguments.body.field("pipeline")?.container?.makeIterator(), let first = stages.next(),
            let second = stages.next(), stages.next() == nil, second.type == .document, second.container == Self.group,
            first.type == .document, var fields = first.container?.makeIterator(), let field = fields.next(), fields.next() == nil,
            field.name == "$match", field.type == .document, let match = field.container,
            arguments.value("explain") == nil, arguments.value("hint") == nil, invocation.subject.type == .string
        else { return nil }
        self.match = match
    }

    /// Nil if the filter has a search or a mistake, which the pipeline's parser must see.
    func cursor(_ invocation: Invocation) async throws(DocumentError) -> Cursor? {
        let filtered: Query? = try await invocation.parse { () throws(DocumentError) in
            let context = try invocation.context()
            return (try? Filter(match, context: context)).map { Query($0, context: context) }
        }
        guard var query = filtered else { return nil }
        query.needsOrder = false
        query.context.allowsDiskUse = try invocation.arguments.bool("allowDiskUse") ?? true
        let namespace = try invocation.namespace()
        let stream = QueryStream(
            query,
            on: try invocation.service.catalog.source(namespace),
            named: namespace,
            invocation.operation
        )
        let count = try await stream.total(isExact: true)
        var result = DocumentBuilder()
        result.append("_id", 1)
        result.append("n", .integer(count))
        return Cursor(ArrayStream(count == 0 ? [] : [result.finish()]), namespace: namespace.description, invocation)
    }
}
