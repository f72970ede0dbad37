// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Model

/// Recognizes the inserts that no other client competes for, and whose order nobody can see in a change stream.
///
/// Drivers give each document without an `_id` the next ObjectId of their process, just before they send it.
enum FreshInserts {
    /// How many seconds an id may be from the node's clock.
    private static let ageMax: Int64 = 60
    /// The last three bytes of an ObjectId count, and the five before them name its process.
    private static let counterMask: UInt64 = 0xFF_FFFF

    /// Whether only their `_id`s could collide, and one process has just made those in the order of the documents.
    ///
    /// - Parameter now: in microseconds since 1970.
    static func are(_ documents: [Document], for collection: Collection, now: Int64) -> Bool {
        // Only the command that fills a temporary collection knows its name, and it drops it after an error.
        if CollectionTables.isTemporary(collection.table) { return true }
        guard collection.history == nil, collection.uniqueIndexes.allSatisfy(\.schema.isCollatedID) else { return false }
        // The node makes the ids that are missing.
        if documents.allSatisfy({ $0.field("_id") == nil }) { return true }
        var previous: UInt64?
        for document in documents {
            guard let field = document.field("_id"), field.type == .objectID, case let id = ObjectID(field.payload),
                abs(Int64(id.seconds) - now / 1_000_000) <= ageMax
            else { return false }
            // Other threads of the process may have taken ids in between.
            if let previous {
                guard previous & ~counterMask == id.rest & ~counterMask,
                    (1...counterMask / 16).contains((id.rest &- previous) & counterMask)
                else { return false }
            }
            previous = id.rest
        }
        return true
    }
}
