// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// Tells the workspace about the input batch that a stream keeps between two calls, so that an idle cursor accounts for it.
struct PendingBatch: ~Copyable {
    private let workspace: (any Workspace)?
    private var size: Int = 0

    init(_ context: QueryContext) { workspace = context.workspace }

    deinit { if size > 0 { workspace?.notePending(-size) } }

    /// Call it when the stream has taken a batch, and returns the batch.
    mutating func keep(_ batch: [Document]) -> ArraySlice<Document> {
        let newSize: Int = batch.reduce(0) { $0 + $1.size + 64 }
        if newSize != size { workspace?.notePending(newSize - size) }
        size = newSize
        return batch[...]
    }
}
