// SPDX-License-Identifier: Apache-2.0

/// What a node remembers of another one, so that the console can show it after that node has died.
struct PeerHistory: Codable, Sendable {
    /// Samples older than this many milliseconds are thinned out to one in `coarseStep`.
    private static let fineSpan: Int64 = 300_000
    private static let coarseStep: Int64 = 30_000

    var name: String?
    var processors: Int = 1
    /// Oldest first.
    private(set) var history: [NodeHistory.Sample] = []

    /// Adds the samples that are new, and keeps an hour up to the last of them.
    mutating func add(_ samples: [NodeHistory.Sample]) {
        guard let first = samples.first?.time, let last = samples.last?.time else { return }
        var kept: [NodeHistory.Sample] = []
        for sample in history where sample.time < first && sample.time >= last - Int64(NodeHistory.span) * 1000 {
            let isRedundant = kept.last.map { $0.time / Self.coarseStep == sample.time / Self.coarseStep } ?? false
            if !isRedundant || sample.time >= last - Self.fineSpan { kept.append(sample) }
        }
        history = kept + samples
    }

    /// The part from `start` until before `end`, in milliseconds since 1970; nil if it is empty.
    func part(from start: Int64, to end: Int64) -> PeerHistory? {
        var part = self
        part.history = history.filter { start <= $0.time && $0.time < end }
        return part.history.isEmpty ? nil : part
    }
}
