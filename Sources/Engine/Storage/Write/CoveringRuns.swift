// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// What of the deleted runs of a mutation covers its rows, which are looked at in the order of their keys: a batch may have
/// thousands of both.
struct CoveringRuns {
    /// By their start.
    private let runs: [ViewDerivation.DeletedRun]
    /// The first that begins behind the last key.
    private var next = 0
    /// Those that covered the last key, without what ends no later than one that is as strong.
    private var open: [ViewDerivation.DeletedRun] = []

    init(_ runs: [ViewDerivation.DeletedRun]) {
        self.runs = runs.sorted { $0.start.lexicographicallyPrecedes($1.start) }
    }

    /// The strongest deletion that covers a key, which isn't below those before it.
    mutating func strongest(at key: ByteView) -> Deletion? {
        open.removeAll { !$0.covers(key) }
        while next < runs.count, runs[next].start.withView({ $0.compare(key) < 0 }) {
            let run = runs[next]
            next += 1
            guard run.covers(key), !open.contains(where: { $0.outdoes(run) }) else { continue }
            open.removeAll { run.outdoes($0) }
            open.append(run)
        }
        return open.reduce(nil as Deletion?) { Deletion.stronger($0, $1.deletion) }
    }
}

extension ViewDerivation.DeletedRun {
    /// Whether another run that began, too, says nothing beside this one from now on.
    fileprivate func outdoes(_ other: ViewDerivation.DeletedRun) -> Bool {
        !end.lexicographicallyPrecedes(other.end) && Deletion.stronger(deletion, other.deletion) == deletion
    }
}
