// SPDX-License-Identifier: Apache-2.0

/// A job that waits for its time. Use it on its loop only.
package final class LoopTimer {
    fileprivate var job: Job?
    /// Nil once the timer is due or cancelled.
    fileprivate var heap: TimerHeap?
    fileprivate var index: Int = 0

    /// Frees the job, which then never runs. Does nothing if it has run.
    package func cancel() {
        heap?.remove(at: index)
        job = nil
    }

    func fire() { job.take()?.run() }
}

/// A loop's timers, as a binary min-heap. Those with equal deadlines fire in the order of their creation.
final class TimerHeap {
    private struct Entry {
        let deadline: UInt64
        let sequence: UInt64
        let timer: LoopTimer
    }

    private var entries: [Entry] = []
    private var addedCount: UInt64 = 0

    var nextDeadline: UInt64? { entries.isEmpty ? nil : entries[0].deadline }

    func add(deadline: UInt64, _ job: @escaping () -> Void) -> LoopTimer {
        let timer = LoopTimer()
        timer.job = .ordered(job)
        timer.heap = self
        timer.index = entries.count
        addedCount += 1
        entries.append(Entry(deadline: deadline, sequence: addedCount, timer: timer))
        siftUp(from: timer.index)
        return timer
    }

    func popDue(at now: UInt64) -> LoopTimer? {
        guard let nextDeadline, nextDeadline <= now else { return nil }
        return remove(at: 0)
    }

    func cancelAll() { while let last = entries.last { last.timer.cancel() } }

    @discardableResult
    fileprivate func remove(at index: Int) -> LoopTimer {
        swapEntries(index, entries.count - 1)
        let timer = entries.removeLast().timer
        timer.heap = nil
        if index < entries.count {
            siftDown(from: index)
            siftUp(from: index)
        }
        return timer
    }

    private func siftUp(from start: Int) {
        var index = start
        while index > 0, case let parent = (index - 1) / 2, isEarlier(index, than: parent) {
            swapEntries(index, parent)
            index = parent
        }
    }

    private func siftDown(from start: Int) {
        var index = start
        while case var child = 2 * index + 1, child < entries.count {
            if child + 1 < entries.count, isEarlier(child + 1, than: child) { child += 1 }
            guard isEarlier(child, than: index) else { return }
            swapEntries(index, child)
            index = child
        }
    }

    private func isEarlier(_ one: Int, than other: Int) -> Bool {
        (entries[one].deadline, entries[one].sequence) < (entries[other].deadline, entries[other].sequence)
    }

    private func swapEntries(_ one: Int, _ other: Int) {
        entries.swapAt(one, other)
        entries[one].timer.index = one
        entries[other].timer.index = other
    }
}
