// SPDX-License-Identifier: Apache-2.0

/// When a table's deletions may be purged: what its options say of that, in numbers, since each read of a replica asks.
package struct PurgeRule: Sendable {
    /// `tombstone_gc`.
    package enum Mode: Sendable {
        case timeout
        case immediate
        case disabled
        case repair
    }

    package let mode: Mode
    /// Whether deletions may be purged only when a repair has proven that all replicas have them; unless that is the mode, they
    /// also have to be past `graceHorizon` then.
    package let isByRepair: Bool
    /// How much older than what proves them deletions have to be, in seconds: clocks differ, and messages may be late.
    package let propagationDelay: Int64
    /// In seconds.
    package let grace: Int64
    /// Whether `tombstone_gc` is set. Compactions then purge as it says, also while a replica is down.
    package let isExplicit: Bool

    /// Whether tombstones past their grace period still count while a replica that was down may lack them.
    package var heedsAbsences: Bool { mode == .timeout && !isByRepair && (!isExplicit || grace > 0) }

    package init(_ options: TableOptions) {
        switch options.tombstoneGC["mode"] {
        case "immediate": mode = .immediate
        case "disabled": mode = .disabled
        case "repair": mode = .repair
        default: mode = .timeout
        }
        isByRepair = mode == .repair
            || options.compaction["only_purge_repaired_tombstones"]?.lowercased() == "true"
        propagationDelay = options.tombstoneGC["propagation_delay_in_seconds"].flatMap { Int64($0) } ?? 3600
        grace = Int64(options.gcGraceSeconds)
        isExplicit = !options.tombstoneGC.isEmpty
    }

    /// Deletions made before this moment may be purged, as may TTLs that have ended before it, if no other node has
    /// anything to say about it (`isByRepair`). Both it and `now` are in seconds since 1970.
    package func graceHorizon(now: Int64) -> Int64 {
        switch mode {
        case .immediate: now
        case .disabled: .min
        case .repair: now - propagationDelay
        case .timeout: now - grace
        }
    }

    /// Whether replicas may have purged deletions from after `time`, so that a write from then, if it came now, would bring
    /// back what was deleted. Both in seconds since 1970.
    ///
    /// Deletions that wait for repairs wait for such writes, too. Where they are purged at once, what a replica has missed comes
    /// back in any case; writes aren't given up for that.
    ///
    /// - Parameter isAwaited: whether repairs wait for who has the write: not for a node that has left.
    package func mayHaveForgotten(_ time: Int64, now: Int64, isAwaited: Bool = true) -> Bool {
        switch mode {
        case .repair: !isAwaited
        case .disabled: false
        case .timeout, .immediate: time < now - grace
        }
    }
}
