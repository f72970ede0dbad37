// SPDX-License-Identifier: Apache-2.0

internal import BSON

extension Update {
    /// Refuses pipeline updates, which need the aggregation stages.
    struct UpdatePipeline: Sendable {
        init(_ stages: [Value], context: QueryContext) throws(DocumentError) {
            throw DocumentError(.notImplemented, "pipeline updates are not supported")
        }

        func apply(to document: Document) throws(DocumentError) -> Document { document }
    }
}
