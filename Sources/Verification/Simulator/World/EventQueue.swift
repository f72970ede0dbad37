// SPDX-License-Identifier: Apache-2.0

/// What is to happen, the soonest first; of two things at one moment, the one with the smaller tie-breaker,
/// which the seed gives.
struct EventQueue {
    struct Event {
        /// Without it nothing happens any more; nil for what no crash takes back.
        let life: Life?
        let action: () -> Void
    }

    /// What the heap moves about: plain numbers, while the event stays where it is. Four of them, which are looked at together,
    /// are 64 bytes.
    private struct Key {
        let time: UInt64
        /// The upper half of the tie-breaker: no two events of one moment have the same.
        let tie: UInt32
        let place: UInt32

        static func < (a: Key, b: Key) -> Bool { a.time == b.time ? a.tie < b.tie : a.time < b.time }
    }

    /// A heap in which each key has up to four below it.
    private var keys: [Key] = []
    private var events: [Event?] = []
    private var freePlaces: [Int] = []

    /// When the next thing happens; nil if nothing is left.
    var nextTime: UInt64? { keys.first?.time }

    mutating func insert(_ event: Event, at time: UInt64, tie: UInt64) {
        let place = freePlaces.popLast() ?? events.count
        if place == events.count { events.append(event) } else { events[place] = event }
        rise(Key(time: time, tie: UInt32(tie >> 32), place: UInt32(place)))
    }

    mutating func popFirst() -> Event? {
        guard let first = keys.first, let last = keys.popLast() else { return nil }
        if !keys.isEmpty { sink(last) }
        let place = Int(first.place)
        freePlaces.append(place)
        return events[place].take()
    }

    /// Puts a key behind all others and brings it up to where it belongs.
    private mutating func rise(_ key: Key) {
        var hole = keys.count
        keys.append(key)
        while hole > 0 {
            let parent = (hole - 1) / 4
            guard key < keys[parent] else { break }
            keys[hole] = keys[parent]
            hole = parent
        }
        keys[hole] = key
    }

    /// Puts a key in the place of the first and brings it down to where it belongs.
    private mutating func sink(_ key: Key) {
        // An array would ask at each step whether it has its memory for itself.
        keys.withUnsafeMutableBufferPointer { keys in
            var hole = 0
            while hole * 4 + 1 < keys.count {
                var least = hole * 4 + 1
                for child in least + 1..<min(least + 4, keys.count) where keys[child] < keys[least] {
                    least = child
                }
                guard keys[least] < key else { break }
                keys[hole] = keys[least]
                hole = least
            }
            keys[hole] = key
        }
    }

    /// Forgets what belongs to lives that are over, which may hold much memory.
    mutating func removeDead() {
        let old = keys
        keys.removeAll(keepingCapacity: true)
        for key in old {
            let place = Int(key.place)
            if events[place]?.life?.isOver == true {
                events[place] = nil
                freePlaces.append(place)
            } else {
                rise(key)
            }
        }
    }
}

/// One run of a process on a machine, from its start to its end or its crash.
package final class Life {
    /// Counted from 1 on each machine.
    package let number: Int
    package internal(set) var isOver = false
    /// While the process hangs: what has become due meanwhile, in order. Otherwise nil.
    var held: [() -> Void]?

    init(number: Int) { self.number = number }
}
