// SPDX-License-Identifier: Apache-2.0

package import BSON
internal import Bytes

/// The arguments of `$vectorSearch`, checked as far as they can be without the index.
package struct VectorSearchStage: Sendable {
    package static let name: String = "$vectorSearch"
    private static let countMax: Int = 10_000
    private static let conditionsMax: Int = 1024
    private static let options: Set<String> = ["index", "path", "queryVector", "limit", "numCandidates", "exact", "filter"]

    package let index: String
    package let path: String
    /// Big-endian floats.
    package let vector: [UInt8]
    package let limit: Int
    /// Nil for an exact search.
    package let candidateCount: Int?
    package let filter: Filter?

    private init(_ operand: Value) throws(DocumentError) {
        guard let given = operand.asDocument else {
            throw DocumentError(.failedToParse, Self.name, needs: "a document", got: operand)
        }
        for field in given where !Self.options.contains(field.name) {
            throw DocumentError(.unknownField, "\(Self.name) has no option \(field.name.excerpt)")
        }
        func wrong(_ option: String, needs: String) -> DocumentError {
            DocumentError(.badValue, "\(Self.name).\(option)", needs: needs, got: given[option])
        }
        func count(_ option: String, from least: Int) throws(DocumentError) -> Int {
            guard let number = given[option]?.asExactInt64.map({ Int($0) }), (least...Self.countMax).contains(number) else {
                throw wrong(option, needs: "an integer from \(least) to \(Self.countMax)")
            }
            return number
        }
        guard let index = given["index"]?.asString else { throw wrong("index", needs: "the name of a search index") }
        guard let path = given["path"]?.asString else { throw wrong("path", needs: "the path of a vector field") }
        try charge(given.size / 4)
        var floats: ByteWriter = ByteWriter()
        guard let field = given.field("queryVector"), BSONVector.append(field, to: &floats) else {
            throw wrong("queryVector", needs: "an array of numbers, or a binary vector of float32 or int8")
        }
        guard let isExact = (given["exact"].nonNull ?? false).asBool else { throw wrong("exact", needs: "true or false") }
        if isExact, given["numCandidates"].nonNull != nil { throw wrong("numCandidates", needs: "to be left out with exact: true") }
        guard let conditions = (given["filter"].nonNull ?? [:]).asDocument else { throw wrong("filter", needs: "a document") }
        (self.index, self.path, vector) = (index, path, floats.array)
        limit = try count("limit", from: 1)
        candidateCount = isExact ? nil : try count("numCandidates", from: limit)
        filter = conditions.isEmpty ? nil : try Self.filter(conditions.detached)
    }

    /// A filter as every replica parses it: without a collation, variables or expressions.
    package static func filter(_ conditions: Document) throws(DocumentError) -> Filter {
        let filter: Filter = try Filter(conditions, context: QueryContext(), allows: [])
        // Every shard of every replica parses it, unmetered.
        guard case let count = filter.root.fieldTests.count, count > conditionsMax else { return filter }
        throw DocumentError(
            .badValue,
            "\(name).filter has \(count) conditions; the limit is \(conditionsMax), so use $in for lists"
        )
    }

    static func parse(_ operand: Value, _: QueryContext) throws -> SourceStage {
        let stage: VectorSearchStage = try VectorSearchStage(operand)
        return SourceStage(carrying: [.vectorSearchScore]) { try await $1.findNearest(stage, in: $0) }
    }

    /// A found document with its score.
    package static func result(_ document: Document, score: Double) -> Document {
        MetadataFlow.attaching([(Metadata.Kind.vectorSearchScore.rawValue, .double(score))], to: document)
    }

    /// `$listSearchIndexes`: the result of the command of that name.
    static func parseListing(_ operand: Value, _: QueryContext) throws -> SourceStage {
        guard let given = operand.asDocument, given.allSatisfy({ $0.name == "name" || $0.name == "id" }) else {
            throw DocumentError(.failedToParse, "$listSearchIndexes", needs: "{}, {name: …} or {id: …}", got: operand)
        }
        return SourceStage(needsCollection: true) { collection, access in
            let command: Document = Document([("listSearchIndexes", .string(collection))] + given.map { ($0.name, $0.value) })
            return access.firstBatch(of: try await access.run(command, in: access.database))
        }
    }
}
