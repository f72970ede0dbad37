// SPDX-License-Identifier: Apache-2.0

internal import Model

/// Files by the time of their newest write: those of a window that is over become one, those of the
/// newest are compacted by levels.
struct TimeWindows {
    /// The largest run of a past window is left alone while it has so many times the bytes of the other files.
    private static let sizeRatioMax = 4
    /// So few bytes are always merged.
    private static let smallSize = 1 << 20

    private let settings: CompactionSettings
    private let levels: Levels
    /// The number of the window that it is now.
    private let present: Int64

    /// - Parameter now: seconds since 1970.
    init(_ settings: CompactionSettings, _ levels: Levels, now: Int64) {
        self.settings = settings
        self.levels = levels
        present = now.dividedDown(by: settings.windowSeconds)
    }

    /// The windows that are over and have files that overlap, and the full levels of the newest.
    func choose(_ files: [SSTableFacts]) -> [CompactionChoice] {
        let byWindow = Dictionary(grouping: files, by: window)
        guard let newest = byWindow.keys.max() else { return [] }
        var choices = levels.choose(byWindow[newest] ?? [], of: files)
        // The latest windows first: they are the ones that are read.
        for window in byWindow.keys.sorted(by: >) where window != newest {
            let idle = (byWindow[window] ?? []).filter { !$0.isBusy }
            for group in similar(idle) {
                let inputs = levels.limited(group, levels.overlapMax(group))
                choices.append(
                    CompactionChoice(
                        reason: .window(window &* settings.windowSeconds),
                        inputs: inputs.map(\.number),
                        sliceCount: levels.sliceCount(for: inputs, of: files)
                    )
                )
            }
            if let tiny = levels.tiny(idle, beside: choices) {
                choices.append(CompactionChoice(reason: .window(window &* settings.windowSeconds), inputs: tiny, sliceCount: 1))
            }
        }
        return choices
    }

    /// The sets of overlapping files that are worth a merge. A few late rows must not rewrite all of their window each time.
    private func similar(_ files: [SSTableFacts]) -> [[SSTableFacts]] {
        levels.overlapping(files).filter { $0.count > 1 }.flatMap { group -> [[SSTableFacts]] in
            var (run, rest): ([SSTableFacts], [SSTableFacts]) = ([], [])
            for file in group.sorted(by: { ($0.weight, $1.number) > ($1.weight, $0.number) }) {
                if run.contains(where: { $0.overlaps(file) }) { rest.append(file) } else { run.append(file) }
            }
            let size = run.reduce(0) { $0 + $1.weight }
            return size > max(Self.sizeRatioMax * rest.reduce(0) { $0 + $1.weight }, Self.smallSize) ? similar(rest) : [group]
        }
    }

    /// The most files of one window that have one token.
    func overlapMax(_ files: [SSTableFacts]) -> Int {
        Dictionary(grouping: files, by: window).values.reduce(0) { max($0, levels.overlapMax($1)) }
    }

    /// The number of the window of a file's newest write. One from the future is of the present: else a single write with a
    /// wrong timestamp would make the present window an old one, which is merged anew with each flush.
    private func window(_ file: SSTableFacts) -> Int64 {
        min(settings.window(of: file.maxTimestamp), present)
    }
}

extension CompactionSettings {
    /// The number of the time window of a write timestamp.
    func window(of timestamp: Int64) -> Int64 { timestamp.dividedDown(by: timestampsPerSecond).dividedDown(by: windowSeconds) }
}
