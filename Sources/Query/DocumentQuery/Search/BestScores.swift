// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// Ends a stream of matches, which come best first, once it has given some count of them and all that tie with those.
final class BestScores: DocumentStream {
    private var input: (any DocumentStream)?
    private let score: Metadata.Source
    private var missingCount: Int
    /// The score of the last match that was missing.
    private var least: Value?
    private var tieCount: Int = 0

    init(_ count: Int, of input: any DocumentStream, by score: @escaping Metadata.Source) {
        (missingCount, self.input, self.score) = (count, input, score)
    }

    func next(wanted: Int) async throws(DocumentError) -> [Document]? {
        guard let batch = try await input?.next(wanted: missingCount + tieCount + 1) else { return nil }
        let neededCount: Int = min(missingCount, batch.count)
        if neededCount > 0 { least = try score(batch[neededCount - 1]) }
        (missingCount, tieCount) = (missingCount - neededCount, tieCount + batch.count - neededCount)
        if missingCount == 0, let last = batch.last, try score(last) != least { input = nil }
        return batch
    }
}
