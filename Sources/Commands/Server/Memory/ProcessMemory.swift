// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
import Bytes
import Foundation

/// This process's memory as the kernel counts it, in bytes.
struct ProcessMemory {
    let virtual: Int
    let resident: Int
    /// The resident part of the executable and its libraries.
    let program: Int

    /// Nil without `/proc`.
    init?() {
        let text: String = (try? String(contentsOfFile: "/proc/self/statm", encoding: .utf8)) ?? ""
        let sizes: [Int] = text.split(separator: " ").compactMap { Int($0).map { $0 * Int(getpagesize()) } }
        guard sizes.count >= 3 else { return nil }
        (virtual, resident, program) = (sizes[0], sizes[1], sizes[2])
    }

    /// Divides the resident memory into parts that add up to it.
    ///
    /// The kernel doesn't say which allocated pages are resident, so each part is capped by what those before it leave.
    func account(limit: Int?, memtables: Int, blockCache: Int) -> MemoryFacts {
        var rest: Int = resident
        func take(_ count: Int) -> Int {
            let part: Int = max(0, min(count, rest))
            rest -= part
            return part
        }
        let heap: (used: Int, free: Int) = Heap.usage
        var facts: MemoryFacts = MemoryFacts()
        facts.limit = limit
        facts.resident = resident
        facts.program = take(program)
        facts.memtables = take(memtables)
        facts.blockCache = take(blockCache)
        facts.otherHeap = take(heap.used - blockCache)
        facts.freeHeap = take(heap.free)
        facts.other = rest
        return facts
    }
}
