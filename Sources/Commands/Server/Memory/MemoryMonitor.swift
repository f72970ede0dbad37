// SPDX-License-Identifier: Apache-2.0

import Bytes
internal import Environment
import Foundation
internal import Node

/// Returns the memory that malloc, the `BufferPool` and flushed memtables keep for reuse, when the node is idle or near its limit.
final class MemoryMonitor: @unchecked Sendable {  // Owner: its thread.
    /// Between two checks, in nanoseconds.
    private static let pace: UInt64 = 250_000_000
    /// How many times as often it looks at the resident memory while that is above half of the limit.
    private static let glancesPerCheck: UInt64 = 10
    /// The CPU time, in microseconds, up to which the process counts as idle between two checks.
    private static let idleTime: Int = 10_000

    private let limit: Int
    private let thread: ThreadExecutor = ThreadExecutor(name: "memory")
    /// The process's CPU time at the last check and at the last trim, in microseconds.
    private var checkedAt: Int = 0
    private var trimmedAt: Int = 0
    private var residentAfterTrim: Int = 0
    private weak var node: Node?

    /// Call it before the node starts its threads.
    init(limit: Int, addressSpace: Int?) {
        self.limit = limit
        // A fresh mapping costs page faults, so the more memory there is, the larger the buffers that malloc may reuse.
        // A small node has none to spare for that.
        Heap.mapAllocations(from: min(max((limit - (256 << 20)) / 96, 256 << 10), 8 << 20))
        if let addressSpace {
            Heap.limitReservations(to: addressSpace / 4)
        } else if !AllocatorSettings.limitsArenas {
            // An arena for each thread: a shard must not wait for the lock of one that a thread of low priority holds.
            Heap.limitReservations(to: (8 * ProcessInfo.processInfo.activeProcessorCount + 2 * ComputePool.threadCount) << 26)
        }
        thread.execute { [self] in check() }
    }

    func watch(_ node: Node) { thread.execute { [self] in self.node = node } }

    func stop() { thread.stop() }

    private func check() {
        let now: Int = clock()
        let resident: Int = ProcessMemory()?.resident ?? 0
        let hasSettled: Bool = now - checkedAt < Self.idleTime && now - trimmedAt > 10 * Self.idleTime
        let isNearLimit: Bool = resident > limit / 2
        node?.limitKeptMemory(freeingIdle: isNearLimit || now - checkedAt < Self.idleTime)
        residentAfterTrim = min(residentAfterTrim, resident)
        if hasSettled || isNearLimit && resident > residentAfterTrim + limit / 64 { trim() }
        checkedAt = clock()
        for step in 1..<(isNearLimit ? Self.glancesPerCheck : 1) {
            thread.schedule(after: Self.pace / Self.glancesPerCheck * step) { [self] in glance() }
        }
        thread.schedule(after: Self.pace) { [self] in check() }
    }

    /// Between two checks, many computing threads can each free a large part of the budget into an arena of their own.
    private func glance() {
        let resident: Int = ProcessMemory()?.resident ?? 0
        residentAfterTrim = min(residentAfterTrim, resident)
        if resident > limit / 3 * 2, resident > residentAfterTrim + limit / 32 { trim() }
    }

    private func trim() {
        Heap.trim()
        trimmedAt = clock()
        residentAfterTrim = ProcessMemory()?.resident ?? 0
    }
}
