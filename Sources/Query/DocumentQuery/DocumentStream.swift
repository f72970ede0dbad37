// SPDX-License-Identifier: Apache-2.0

package import BSON

/// Documents in batches: a scan, or a stage over another stream.
///
/// One task at a time uses a stream.
package protocol DocumentStream: AnyObject {
    /// The next documents; nil at the end. A batch may be empty.
    ///
    /// - Parameter wanted: how many the caller needs at most, or `Int.max`. It is a hint that keeps scans short under a limit;
    ///   more or fewer may come.
    func next(wanted: Int) async throws(DocumentError) -> [Document]?

    /// What a sort or group has written to disk, for `explain`; nil for streams that never do.
    var spills: SpillCounts? { get }

    /// Makes it keep its last batch for `rewind`. Call it before the first read.
    func enableRewind()

    /// Takes back the last `count` documents of its last batch, which then come again in their current versions; false if it cannot.
    ///
    /// It frees that batch, so call it before each pause, even with 0.
    func rewind(by count: Int) -> Bool
}

package struct SpillCounts: Sendable {
    package var runs = 0
    package var bytes = 0
}

/// Documents that are known already.
package final class ArrayStream: DocumentStream {
    private var documents: [Document]?

    package init(_ documents: [Document]) { self.documents = documents }

    package func next(wanted: Int) -> [Document]? { documents.take() }
}

extension DocumentStream {
    package var spills: SpillCounts? { nil }

    package func enableRewind() {}

    package func rewind(by count: Int) -> Bool { false }

    /// All remaining documents.
    package func collect() async throws(DocumentError) -> [Document] {
        var all: [Document] = []
        while let batch = try await next(wanted: .max) { all += batch }
        return all
    }
}
