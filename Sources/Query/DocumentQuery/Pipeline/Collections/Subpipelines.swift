// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// The arguments of stages that read another collection.
extension Pipeline {
    /// - Parameter code: for a stage that writes.
    static func subpipeline(_ given: Value?, of name: String, else code: ErrorCode) throws -> [Value] {
        guard let stages = (given ?? []).asArray else {
            throw DocumentError(.typeMismatch, name, needs: "an array as pipeline", got: given)
        }
        for case let stage? in stages.map({ $0.asDocument?.first?.name }) where stage == "$out" || stage == "$merge" {
            throw DocumentError(code, "\(stage) is not allowed within \(name)")
        }
        return stages
    }

    /// Nil for a pipeline that makes its own documents.
    static func collection(_ given: Value?, for stages: [Value], of name: String) throws -> String? {
        let hasDocuments = stages.first?.asDocument?.first?.name == "$documents"
        if given == nil, hasDocuments { return nil }
        guard let collection = given?.asString else {
            throw DocumentError(.failedToParse, name, needs: "the name of a collection in the same database", got: given)
        }
        guard !collection.isEmpty, !collection.utf8.contains(0), !hasDocuments else {
            throw DocumentError(
                .invalidNamespace,
                name,
                needs: hasDocuments ? "no collection with $documents" : "a collection",
                got: given
            )
        }
        return collection
    }
}
