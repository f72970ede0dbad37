// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Synchronization

/// A way in which an answer can differ from MongoDB's without an error (docs/documents.md).
///
/// Replies have no place for warnings that drivers show, so a node logs each when it first meets it.
enum Difference: UInt64 {
    case naturalOrder, unsortedOrder, cappedOrder, touchingShapes, antimeridian
    case earlierImages, expandedEvents, renameEvents, copyWithoutMajority, indexedDistinct
    case staleBatches, combiningMarks, removedFields, movedFields, multiUpdateEvents, mergedEvents, wholeFields, emptyDatabase

    fileprivate var text: String {
        switch self {
        case .naturalOrder:
            "$natural is the order of _id, not of insertion; sort by a time field, or create the collection with insertionOrder"
        case .unsortedOrder:
            "a query without a sort gives the order of _id or of an index, not of insertion; add a sort if it matters"
        case .cappedOrder:
            "a capped collection in the format of 0.6.0 or earlier orders equal index keys by _id, and a transaction gets its changed "
                + "documents last; add a sort"
        case .indexedDistinct: "distinct gives no value for a missing field or an empty array, also with an index"
        case .touchingShapes: "shapes that only touch may or may not intersect; let them overlap if it matters"
        case .antimeridian: "$nearSphere with a 2d index also finds places beyond the 180th meridian"
        case .earlierImages: "switching changeStreamPreAndPostImages also affects the events of earlier writes"
        case .expandedEvents: "the event modify has all options of the collection or index, not only the changed ones"
        case .renameEvents: "change streams show a rename into another database as a drop of the source"
        case .staleBatches: "a cursor has read ahead, so its later batches may miss writes made since; query again to see them"
        case .combiningMarks: "a collation splits very long runs of combining marks, which can change the order; normalize the text"
        case .removedFields: "removedFields of an event may have another order; treat it as a set"
        case .movedFields:
            "the event of a pipeline update never lists _id in removedFields, and its fullDocument shows fields that only moved"
        case .multiUpdateEvents: "the events of an updateMany come in any order; use an ordered bulk write if it matters"
        case .mergedEvents: "a transaction's changes to one document exceed 4 MiB, so change streams show only their net effect"
        case .wholeFields: "the paths of an updateDescription are too long, so it has whole top-level fields"
        case .emptyDatabase: "dropping a database without collections has no event, and does not end its change streams"
        case .copyWithoutMajority:
            "a secondary read of a watched database cannot always ask a majority, so a copy may lack writes from before its change "
                + "stream; copy with the read concern 'majority'"
        }
    }
}

extension DocumentRuntime {
    /// Logs a difference once. Later calls are cheap enough for every query.
    func note(_ difference: Difference) { note(difference, if: true) }

    /// The same with a condition, which is evaluated only until the difference is in the log.
    func note(_ difference: Difference, if isMet: @autoclosure () -> Bool) {
        let bit = UInt64(1) << difference.rawValue
        guard loggedDifferences.load(ordering: .relaxed) & bit == 0, isMet() else { return }
        loggedDifferences.bitwiseOr(bit, ordering: .relaxed)
        warn("Unlike in MongoDB, \(difference.text)")
    }
}
