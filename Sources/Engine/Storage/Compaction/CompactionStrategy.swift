// SPDX-License-Identifier: Apache-2.0

internal import Model

/// Chooses what to compact: a pure function of the files, the table's options and the time.
package struct CompactionStrategy: Sendable {
    package let settings: CompactionSettings
    package let conditions: CompactionConditions

    package init(_ settings: CompactionSettings, _ conditions: CompactionConditions) {
        self.settings = settings
        self.conditions = conditions
    }

    /// What may be started now, the most urgent first: no file is in two choices, and none of a choice is
    /// busy.
    package func choose(_ files: [SSTableFacts]) -> [CompactionChoice] {
        guard settings.isEnabled, mayChoose(files) else { return [] }
        // They come the newest first, which sorting takes longest for.
        var left = files.reversed().sorted { $0.number < $1.number }
        var choices: [CompactionChoice] = []
        func take(_ choice: CompactionChoice?) {
            guard let choice else { return }
            choices.append(choice)
            let taken = Set(choice.inputs)
            left.removeAll { taken.contains($0.number) }
        }
        take(expired(left))
        let levels = Levels(settings, conditions)
        switch settings.kind {
        case .unified:
            take(levels.replaced(left))
            for pool in pools(of: left) {
                let (waiting, others) = separatingWaiting(pool)
                choices += levels.choose(others, of: left)
                if waiting.count > 1 { choices += FreshFiles.levels(settings, conditions).choose(waiting, of: left) }
            }
        case .timeWindow: choices += TimeWindows(settings, levels, now: conditions.now).choose(left)
        }
        // What is about to be merged may have what a file's deletions hide, for which they would have to stay.
        let chosen = Set(choices.flatMap(\.inputs))
        var all = files
        for index in all.indices where chosen.contains(all[index].number) { all[index].isBusy = true }
        if let last = tombstones(all, levels) { choices.append(last) }
        return choices
    }

    /// The sets of files within which levels are merged: the kinds of `RepairMarks`, as long as reads can afford them.
    private func pools(of files: [SSTableFacts]) -> [[SSTableFacts]] {
        guard files.contains(where: { $0.repairKind != files[0].repairKind }), backlog(files) == 0 else { return [files] }
        return RepairMarks.Kind.allCases.map { kind in files.filter { $0.repairKind == kind } }
    }

    /// The `FreshFiles` that wait, and the others.
    private func separatingWaiting(_ files: [SSTableFacts]) -> (waiting: [SSTableFacts], others: [SSTableFacts]) {
        let waiting: [SSTableFacts] = files.filter { FreshFiles.isWaiting($0, conditions) }
        // While all is in level 0, only the merges of that level free what is replaced.
        guard !waiting.isEmpty, files.allSatisfy(FreshFiles.isFresh) || Levels(settings, conditions).exceedsFirstLevel(files) else {
            return ([], files)
        }
        return (waiting, files.filter { !FreshFiles.isWaiting($0, conditions) })
    }

    /// Whether it is worth a look: of one file alone there is nothing to merge, and without deletions and TTLs nothing to drop.
    private func mayChoose(_ files: [SSTableFacts]) -> Bool {
        files.count > 1 || files.contains { $0.deadAt != nil || $0.oldestDeletion != nil }
    }

    /// How far compactions are behind, as `Backlog.files` has it. What the table's options want to be apart is no backlog:
    /// to hold up writes would change nothing.
    package func backlog(_ files: [SSTableFacts]) -> Double {
        let threshold = settings.scaling.reduce(0) { max($0, $1.threshold) }
        // No more of them overlap than there are.
        guard Backlog.files(depth: files.count, threshold: threshold) > 0 else { return 0 }
        let levels = Levels(settings, conditions)
        let (waiting, others) = separatingWaiting(files)
        let depth =
            switch settings.kind {
            // More of the waiting files gather for each merge, so each counts less.
            case .unified: levels.overlapMax(others) + levels.overlapMax(waiting) * min(threshold, FreshFiles.fanout) / FreshFiles.fanout
            case .timeWindow: TimeWindows(settings, levels, now: conditions.now).overlapMax(files)
            }
        return Backlog.files(depth: depth, threshold: threshold)
    }

    // MARK: Expiry

    /// The files in which everything is dead and past its grace, and that hide nothing older elsewhere.
    func expired(_ files: [SSTableFacts]) -> CompactionChoice? {
        var dead = files.filter { file in
            guard !file.isBusy, let deadAt = file.deadAt else { return false }
            return deadAt < max(conditions.setAsideHorizon?.earliest(in: file.tokens) ?? .min, conditions.horizon(of: file))
        }
        while !dead.isEmpty, !settings.expiresBlindly {
            // A file that stays may hold what another one hides; taking one out of the set may so take
            // out others.
            let numbers = Set(dead.map(\.number))
            // A dead file that stays for an absence has no value that could return.
            let horizon = conditions.unheld?.horizon ?? .min
            let staying = files.filter { !numbers.contains($0.number) && ($0.deadAt ?? .max) >= horizon }
            let droppable = dead.filter { file in
                conditions.memtableMinTimestamp > file.maxTimestamp
                    && !staying.contains {
                        $0.overlaps(file) && $0.minTimestamp <= file.maxTimestamp
                    }
            }
            if droppable.count == dead.count { break }
            dead = droppable
        }
        guard !dead.isEmpty else { return nil }
        return CompactionChoice(reason: .expired, inputs: dead.map(\.number), sliceCount: 1)
    }

    // MARK: Deletions

    /// The age in seconds from which a file that a compaction has written is compacted for its deletions, however early the
    /// table wants that. They may have had to stay, for older writes in a memtable or the commit log: then the same would be
    /// written again and again without a pause.
    private static let rewriteInterval: Int64 = 60

    /// Whether a file is old enough to be compacted for its deletions.
    private func isDue(_ file: SSTableFacts) -> Bool {
        // A file's age counts from when its writing began: a large one may be minutes old when it is there. So it rests for a
        // second for each MiB, which takes much longer than to write it.
        let least = file.isFlushed ? 0 : max(CompactionStrategy.rewriteInterval, Int64(file.size >> 20))
        return conditions.now - file.createdAt >= max(settings.tombstoneInterval, least)
    }

    /// The part of a file that is mostly deletions that may be purged, or has ended.
    private func deadShare(_ file: SSTableFacts) -> Double {
        let horizon = conditions.horizon(of: file)
        let deleted = file.deadShare(before: horizon)
        return isLeftToExpire(file, horizon) ? deleted : max(deleted, file.endedShare(before: horizon))
    }

    /// Whether a file of a time window is left to be dropped as a whole. One isn't that has something without TTL, nor, if the
    /// table's options let it be compacted by itself, one that another file keeps from that.
    private func isLeftToExpire(_ file: SSTableFacts, _ horizon: Int64) -> Bool {
        guard settings.kind == .timeWindow, let deadAt = file.deadAt else { return false }
        return deadAt >= horizon || !settings.tombstonesUnchecked
    }

    /// The file with the most deletions that may be purged, together with those in which they hide
    /// something.
    private func tombstones(_ files: [SSTableFacts], _ levels: Levels) -> CompactionChoice? {
        let candidates = files.filter { file in
            guard !file.isBusy, let oldest = file.oldestDeletion else { return false }
            return oldest < conditions.horizon(of: file)
                && deadShare(file) > settings.tombstoneThreshold
                && isDue(file)
        }
        for file in candidates.sorted(by: { (deadShare($0), $1.number) > (deadShare($1), $0.number) }) {
            var inputs = [file]
            if !settings.tombstonesUnchecked {
                let hidden = files.filter {
                    $0.number != file.number && $0.overlaps(file)
                        && $0.minTimestamp <= file.maxTimestamp
                }
                // Time windows that were merged would never again be dropped each by itself.
                if settings.kind == .timeWindow, !hidden.isEmpty { continue }
                inputs += hidden
            }
            guard !inputs.contains(where: \.isBusy),
                levels.overlapMax(inputs) <= settings.runsMax
            else { continue }
            return CompactionChoice(
                reason: .tombstones,
                inputs: inputs.map(\.number),
                sliceCount: levels.sliceCount(for: inputs, of: files)
            )
        }
        return nil
    }
}
