// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// The pipelines whose first stage needs only a count or a few random documents.
extension Pipeline {
    /// The size of a `$sample` of the whole collection.
    package var sampleSize: Int? {
        guard leading.filter?.isEmpty != false, leading.sort == nil, leading.skip == 0, leading.limit == nil else { return nil }
        return (laterStages.first as? SampleStage)?.size
    }

    /// Whether the first stage after the leading ones only counts, as that of drivers' `countDocuments` does.
    package var onlyCounts: Bool { fold?.onlyCounts == true }

    /// Runs a pipeline that `onlyCounts`, given how many documents its leading stages yield.
    package func stream(counted count: Int, access: any CollectionAccess) -> any DocumentStream {
        stream(over: CountedStream(count), access: access)
    }
}

/// Stands for a number of documents before a group that only counts them.
private final class CountedStream: FoldableStream {
    private let count: Int
    private var partials: [Document]?

    init(_ count: Int) { self.count = count }

    func start(folding fold: GroupFold) -> Bool {
        if count > 0 { partials = [fold.partial(counting: count)] }
        return true
    }

    func next(wanted: Int) -> [Document]? { partials.take() }
}
