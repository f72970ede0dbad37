// SPDX-License-Identifier: Apache-2.0

internal import Model

/// Levels of files by density, as in Cassandra's unified strategy: the bytes that a file would have if it
/// covered all tokens of the shard decide about its level, so that a file that was cut on token bounds
/// stays in the level of the whole.
package struct Levels: Sendable {
    private let settings: CompactionSettings
    private let conditions: CompactionConditions

    package init(_ settings: CompactionSettings, _ conditions: CompactionConditions) {
        self.settings = settings
        self.conditions = conditions
    }

    /// A file's bytes for the whole of the shard's tokens.
    func density(_ file: SSTableFacts) -> Double {
        conditions.space.density(of: file.weight, in: file.tokens)
    }

    private func scaling(_ level: Int) -> CompactionSettings.Scaling {
        settings.scaling[min(level, settings.scaling.count - 1)]
    }

    /// The level that a density belongs to. Level 0 has what flushes make.
    func level(_ density: Double, flushSize: Double) -> Int {
        var level = 0
        var bound = max(1, flushSize)
        while level < 60 {
            bound *= Double(scaling(level).fanout)
            if density < bound { return level }
            level += 1
        }
        return level
    }

    /// The density of what a flush makes: measured, or what is expected.
    func flushSize(_ files: [SSTableFacts]) -> Double {
        if let size = settings.flushSize { return Double(size) }
        let flushed = files.filter(\.isFlushed)
        guard !flushed.isEmpty else { return Double(conditions.flushSize) }
        let mean = flushed.reduce(0) { $0 + density($1) } / Double(flushed.count)
        // Small flushes, made by hand or at a stop, must not make levels of their own.
        return max(mean, Double(conditions.flushSize) / 4)
    }

    // MARK: Choosing

    /// The levels of `files` that are full, the lowest first: in each, the sets of files that overlap one
    /// another. `all` are the table's files.
    func choose(_ files: [SSTableFacts], of all: [SSTableFacts]) -> [CompactionChoice] {
        let base = flushSize(all)
        var byLevel: [Int: [SSTableFacts]] = [:]
        for file in files where !file.isBusy {
            byLevel[level(density(file), flushSize: base), default: []].append(file)
        }
        var choices: [CompactionChoice] = []
        for level in byLevel.keys.sorted() {
            for group in full(byLevel[level] ?? [], scaling(level)) {
                let inputs = limited(included(group), overlapMax(group))
                guard inputs.count > 1 else { continue }
                choices.append(
                    CompactionChoice(
                        reason: .level(level),
                        inputs: inputs.map(\.number),
                        sliceCount: sliceCount(for: inputs, of: all)
                    )
                )
            }
        }
        return choices + (tiny(files, beside: choices).map { [CompactionChoice(reason: .level(0), inputs: $0, sliceCount: 1)] } ?? [])
    }

    /// Files of a few partitions rarely overlap, so they would pile up. Merging these into one slice ensures that their number falls.
    func tiny(_ files: [SSTableFacts], beside choices: [CompactionChoice]) -> [UInt64]? {
        let chosen = Set(choices.flatMap(\.inputs))
        // A transfer brings only some dozen files of a MiB or more, and merging them would double what it writes.
        let tiny = files.filter {
            !$0.isBusy && $0.weight < min(settings.minSize / 8, $0.isStreamed ? 1 << 20 : .max) && !chosen.contains($0.number)
        }
        guard tiny.count >= max(8, 2 * scaling(0).threshold) else { return neighbours(files, except: chosen) }
        return tiny.sorted { ($0.weight, $0.number) < ($1.weight, $1.number) }.prefix(settings.runsMax).map(\.number)
    }

    /// From how many small files of transfers on neighbours are merged.
    static let neighboursMin: Int = 256

    /// A large restore brings thousands of small files that do not overlap. Merging neighbours writes each once, and keeps them apart.
    private func neighbours(_ files: [SSTableFacts], except chosen: Set<UInt64>) -> [UInt64]? {
        let small = files.filter { $0.isStreamed && !$0.isBusy && $0.size < settings.targetSize / 32 && !chosen.contains($0.number) }
        guard small.count >= Self.neighboursMin else { return nil }
        let sorted = small.sorted { ($0.tokens.first, $0.number) < ($1.tokens.first, $1.number) }
        return sorted.prefix(min(settings.runsMax, 32)).map(\.number)
    }

    /// Of the files of a level, the sets that overlap one another and are enough to be merged.
    ///
    /// Where many tables share the memory, flushes are much smaller than expected. What was merged of them is in level 0 for long,
    /// and would be written anew with every few. So it waits there until the others have as much as a part of it, 1 / fanout.
    private func full(_ files: [SSTableFacts], _ scaling: CompactionSettings.Scaling) -> [[SSTableFacts]] {
        overlapping(files).flatMap { group -> [[SSTableFacts]] in
            guard group.count > 1 else { return [] }
            let densities = deepest(group).map(density)
            guard densities.count >= scaling.threshold, let most = densities.max() else { return [] }
            let limit = (densities.reduce(0, +) - most) * Double(scaling.fanout)
            // Whoever says how large flushes are wants all that is smaller to be of one size.
            guard settings.flushSize == nil, most > limit, most >= Double(settings.minSize) else { return [group] }
            return full(group.filter { density($0) <= limit }, scaling)
        }
    }

    /// Everything, when what lies above the largest run may replace more of it than it should.
    func replaced(_ files: [SSTableFacts]) -> CompactionChoice? {
        guard let bound = settings.replacedShareMax, files.count > 1,
            let largest = largestRun(files)
        else { return nil }
        let isLargest = Set(largest.map(\.number))
        // It is being merged already.
        guard !largest.contains(where: \.isBusy) else { return nil }
        let idle = files.filter { !$0.isBusy }
        let above = idle.filter { !isLargest.contains($0.number) }
        let lasting: [SSTableFacts] = lasting(files, beside: largest)
        let size = lasting.reduce(0) { $0 + $1.weight }
        let deletedSize = deletedShare(of: lasting, by: above) * Double(size)
        let upperSize = above.reduce(Int(deletedSize)) { $0 + $1.weight }
        guard replacingSize(above) + deletedSize * expectedShare > bound * Double(size) else { return nil }
        // An unproven input would make the next repair read everything. It waits if the proven ones free enough space.
        let provenSize = above.reduce(0) { $0 + ($1.repairKind == .proven ? $1.weight : 0) }
        let keepsProof = provenSize * 2 >= upperSize && largest.allSatisfy { $0.repairKind == .proven }
        let candidates = keepsProof ? idle.filter { $0.repairKind == .proven } : idle
        // What overlaps nothing stays where it is.
        let inputs = candidates.filter { file in
            candidates.contains { $0.number != file.number && $0.overlaps(file) }
        }
        guard inputs.count > 1, inputs.reduce(0, { $0 + $1.size }) <= conditions.sizeMax else { return nil }
        return CompactionChoice(
            reason: .replaced,
            inputs: inputs.map(\.number),
            sliceCount: sliceCount(for: inputs, of: files),
            upperSize: keepsProof ? provenSize : upperSize
        )
    }

    /// About what part of some files others delete, from 0 to 1, if each deletion hides something. They have hardly any bytes for
    /// it themselves. Of ranges nobody knows how much is in them.
    private func deletedShare(of files: [SSTableFacts], by others: [SSTableFacts]) -> Double {
        func sum(_ files: [SSTableFacts], _ count: (SSTableFacts) -> Int) -> Double {
            files.reduce(0) { $0 + Double(count($1)) }
        }
        let rows = sum(others) { $0.deletedRowCount } / max(1, sum(files) { $0.rowCount })
        let partitions = sum(others) { $0.deletedPartitionCount } / max(1, sum(files) { $0.partitionCount })
        return min(1, rows + partitions)
    }

    /// The densest files, of those that overlap one: what all others are newer parts of. Nil while all is in
    /// level 0.
    ///
    /// Where the tokens of the data lie in few places, a file with two of them is much less dense than one with a part of
    /// one. Both are of the run.
    private func largestRun(_ files: [SSTableFacts]) -> [SSTableFacts]? {
        guard exceedsFirstLevel(files) else { return nil }
        let sorted = files.map { (file: $0, density: density($0)) }
            .sorted { ($0.density, $1.file.number) > ($1.density, $0.file.number) }
        var run: [SSTableFacts] = []
        for (file, _) in sorted where !run.contains(where: { $0.overlaps(file) }) { run.append(file) }
        return run
    }

    /// Whether one of the files is above level 0.
    func exceedsFirstLevel(_ files: [SSTableFacts]) -> Bool {
        level(files.reduce(0) { max($0, density($1)) }, flushSize: flushSize(files)) > 0
    }

    /// What proved to be new data the last time needs no such hurry; but it may be otherwise now.
    private var expectedShare: Double { max(conditions.replacedShare ?? 1, Levels.replacedShareMin) }

    /// The bytes of some files that may replace something. Their own samples tell that better than the table's last merge.
    private func replacingSize(_ files: [SSTableFacts]) -> Double {
        files.reduce(0) { $0 + Double($1.weight) * min($1.replacingShare ?? 1, expectedShare) }
    }

    /// The largest run, and the waiting `FreshFiles`, which add to it.
    private func lasting(_ files: [SSTableFacts], beside run: [SSTableFacts]) -> [SSTableFacts] {
        let isLargest: Set<UInt64> = Set(run.map(\.number))
        return files.filter { isLargest.contains($0.number) || FreshFiles.isWaiting($0, conditions) }
    }

    /// The part of the largest run that all others may replace, those that are being merged included; nil
    /// while the largest is so small that it is no measure.
    func replacedShare(_ files: [SSTableFacts]) -> Double? {
        guard let run = largestRun(files) else { return nil }
        let largest = run.reduce(0) { $0 + $1.weight }
        guard Double(largest) > 16 * flushSize(files) else { return nil }
        // To delay the clients' writes would not slow down a load, which brings much at once.
        let isLargest = Set(run.map(\.number))
        let above: [SSTableFacts] = files.filter { !$0.isStreamed && !isLargest.contains($0.number) }
        return replacingSize(above) / Double(lasting(files, beside: run).reduce(0) { $0 + $1.weight })
    }

    /// However new the data was the last time, at least this part is taken to replace something.
    private static let replacedShareMin = 0.3

    /// Of files that overlap, directly or through others, those that are merged now.
    private func included(_ group: [SSTableFacts]) -> [SSTableFacts] {
        guard settings.inclusion != .transitive else { return group }
        let core = deepest(group)
        guard settings.inclusion == .single else { return core }
        return group.filter { file in core.contains { $0.overlaps(file) } }
    }

    /// At most as many overlapping files as may be merged at once: the smallest of those that have one token in common.
    ///
    /// The smallest of all may be parts of one run. Of these the same parts would come again, without end.
    func limited(_ group: [SSTableFacts], _ depth: Int) -> [SSTableFacts] {
        guard depth > settings.runsMax else { return group }
        let sorted = deepest(group).sorted { ($0.weight, $0.number) < ($1.weight, $1.number) }
        return Array(sorted.prefix(settings.runsMax))
    }

    // MARK: Overlap

    /// The files in groups within which they overlap, directly or through others.
    func overlapping(_ files: [SSTableFacts]) -> [[SSTableFacts]] {
        guard files.count > 1 else { return files.isEmpty ? [] : [files] }
        var groups: [[SSTableFacts]] = []
        var end: Token?
        for file in files.sorted(by: { $0.tokens.first < $1.tokens.first }) {
            if let last = end, file.tokens.first <= last {
                groups[groups.count - 1].append(file)
                end = max(last, file.tokens.last)
            } else {
                groups.append([file])
                end = file.tokens.last
            }
        }
        return groups
    }

    /// The most files that have one token.
    func overlapMax(_ files: [SSTableFacts]) -> Int {
        files.count > 1 ? deepestToken(files).count : files.count
    }

    /// The files that have the token which most of them have.
    private func deepest(_ files: [SSTableFacts]) -> [SSTableFacts] {
        let token = deepestToken(files).token
        return files.filter { $0.tokens.contains(token) }
    }

    /// The first token that the most files have, and how many these are.
    private func deepestToken(_ files: [SSTableFacts]) -> (token: Token, count: Int) {
        var open: [Token] = []
        var most = (token: Token.min, count: 0)
        // Their tokens alone: sorting moves what it sorts about.
        for tokens in files.map(\.tokens).sorted(by: { $0.first < $1.first }) {
            open.removeAll { $0 < tokens.first }
            open.append(tokens.last)
            if open.count > most.count { most = (tokens.first, open.count) }
        }
        return most
    }

    // MARK: Slices

    /// In how many slices of the shard's tokens the merged files are written.
    ///
    /// Slices are what bounds the room that a compaction needs: each output replaces its part of the
    /// inputs when it is done. So they are at most a sixteenth of the table, if they aren't too small.
    package func sliceCount(for inputs: [SSTableFacts], of all: [SSTableFacts]) -> Int {
        guard let tokens = SSTableFacts.span(of: inputs) else { return 1 }
        let table = Double(all.reduce(0) { $0 + $1.size })
        let density = conditions.space.density(of: inputs.reduce(0) { $0 + $1.size }, in: tokens)
        let smallest = Double(settings.minSize)
        let wanted = min(Double(settings.targetSize), max(smallest, Double(conditions.sliceSizeMin), table / 16))
        let base = Double(settings.baseSliceCount)
        guard density / base >= smallest else {
            return Levels.powerOfTwo(atMost: density / smallest)
        }
        let doublings = Levels.log2(density / (wanted * base))
        guard doublings > 0 else { return settings.baseSliceCount }
        // Beyond the target files grow with the data, at the rate that the table asks for.
        let growth = wanted >= Double(settings.targetSize) ? settings.growth : 0
        let factor = Int((doublings * (1 - growth)).rounded())
        return min(settings.baseSliceCount << min(factor, 16), 1 << 16)
    }

    /// The power of two at or below a number, at least 1.
    private static func powerOfTwo(atMost number: Double) -> Int {
        number.isFinite && number > 1 ? 1 << min(16, Int(number.exponent)) : 1
    }

    /// The logarithm to base 2, by the exponent and a short series for the rest: no library is needed.
    private static func log2(_ number: Double) -> Double {
        guard number > 0, number.isFinite else { return 0 }
        let exponent = Double(number.exponent)
        let x = number.significand - 1
        // The rest is within 0.01 of log2(1 + x), which suffices to choose a power of two.
        return exponent + x * (1.4142 + x * (-0.5571 + x * 0.1429))
    }
}
