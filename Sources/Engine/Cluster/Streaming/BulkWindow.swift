// SPDX-License-Identifier: Apache-2.0

/// How many bytes of bulk data may be on their way at once.
///
/// A long link is only filled by as many bytes as it carries in a round trip. More than that just wait in queues, where they delay
/// the requests of clients. So the window doubles with each round trip while answers come about as fast as the fastest one did,
/// and shrinks while they take twice as long.
package struct BulkWindow: Sendable {
    /// The waiting that counts as none, in nanoseconds. Without it, the jitter of a local network would look like a queue.
    private static let slack: UInt64 = 5_000_000

    private let sizes: ClosedRange<Int>
    package private(set) var size: Int
    package private(set) var inFlight: Int = 0
    private var roundTripMin: UInt64?

    /// It begins with the smallest of `sizes`, unless `initialSize` says otherwise.
    package init(sizes: ClosedRange<Int>, initialSize: Int? = nil) {
        self.sizes = sizes
        size = min(initialSize ?? sizes.lowerBound, sizes.upperBound)
    }

    /// A message that is larger than the window goes alone.
    package func admits(_ count: Int) -> Bool { inFlight == 0 || inFlight + count <= size }

    package mutating func send(_ count: Int) { inFlight += count }

    /// Adapts the size to an answer that has taken `roundTrip` nanoseconds. Its bytes count until `release`.
    package mutating func answered(_ count: Int, after roundTrip: UInt64) {
        let fastest = min(roundTripMin ?? roundTrip, roundTrip)
        roundTripMin = fastest
        if roundTrip > 2 * fastest + Self.slack {
            size = max(size - count / 2, sizes.lowerBound)
        } else if inFlight * 2 >= size {
            // A window that is not used, as under a throttle, proves nothing about a larger one.
            size = min(size + count, sizes.upperBound)
        }
    }

    package mutating func release(_ count: Int) { inFlight -= count }
}
