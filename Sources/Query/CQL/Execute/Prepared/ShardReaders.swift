// SPDX-License-Identifier: Apache-2.0

internal import Bytes
import Synchronization

/// What reads the rows of a prepared statement on each shard.
///
/// Each shard has a plan of its own, with a place for each other one that may have the row: so a reader is made when there is
/// something to read, since all of them would take memory with the square of the number of shards.
struct ShardReaders<Reader: AnyObject>: ~Copyable, @unchecked Sendable {  // Places are atomic, and filled once.
    private let places: UnsafeMutableBufferPointer<Atomic<Unmanaged<Reader>?>>

    /// Empty places for the readers of so many shards.
    init(count: Int) {
        guard count > 0 else {
            places = UnsafeMutableBufferPointer(start: nil, count: 0)
            return
        }
        places = .allocate(capacity: count)
        for index in 0..<count { places.initializeElement(at: index, to: Atomic(nil)) }
    }

    deinit {
        for index in 0..<places.count { places[index].load(ordering: .acquiring)?.release() }
        places.deinitialize()
        places.deallocate()
    }

    var count: Int { places.count }

    /// The reader at a place; nil if there is none yet.
    subscript(index: Int) -> Reader? {
        invariant(index >= 0 && index < places.count, "a reader of no shard")
        return places[index].load(ordering: .acquiring)?.takeUnretainedValue()
    }

    /// Puts a reader at a place, unless another thread has been faster; gives the one that is there.
    func fill(_ index: Int, with reader: Reader) -> Reader {
        invariant(index >= 0 && index < places.count, "a reader of no shard")
        let own = Unmanaged.passRetained(reader)
        let result = places[index].compareExchange(expected: nil, desired: own, ordering: .acquiringAndReleasing)
        guard !result.exchanged, let faster = result.original else { return reader }
        own.release()
        return faster.takeUnretainedValue()
    }
}
