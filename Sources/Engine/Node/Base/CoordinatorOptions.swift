// SPDX-License-Identifier: Apache-2.0

internal import Cluster
import Synchronization

/// How long a coordinator waits, in nanoseconds, and how much it sends.
package struct CoordinatorOptions: Sendable {
    package var readTimeout: UInt64 = 5_000_000_000
    package var rangeTimeout: UInt64 = 10_000_000_000
    package var writeTimeout: UInt64 = 2_000_000_000
    package var casTimeout: UInt64 = 2_000_000_000
    /// Stands for a percentile of a table's latencies as long as too few were seen.
    package var speculationDelay: UInt64 = 50_000_000
    /// Of how many reads at most another replica is asked, in percent.
    package var speculationBudget = 10
    /// How many requests of one shard may wait for other nodes: more are refused before anything is done.
    package var inFlightMax = 16_384
    /// The most bytes a second that this node's transfers and repairs move; 0 for no bound.
    package var streamThroughput = 0
    /// The bytes of a fragment of a large bulk message, and of a leaf of a comparison. A piece of a file has twice as many.
    package var bulkPieceSize: Int = 128 << 10
    /// The most bytes of an answer to another node, with its header.
    package var answerSizeMax = InternodeFrame.payloadMax

    package init() {}
}

/// A coordinator's options, which requests read without a lock while an operator changes them.
struct LiveCoordinatorOptions: ~Copyable, Sendable {
    private let initial: CoordinatorOptions
    private let readTimeout: Atomic<UInt64> = Atomic(0)
    private let rangeTimeout: Atomic<UInt64> = Atomic(0)
    private let writeTimeout: Atomic<UInt64> = Atomic(0)
    private let casTimeout: Atomic<UInt64> = Atomic(0)
    private let streamThroughput: Atomic<Int> = Atomic(0)

    init(_ options: CoordinatorOptions) {
        initial = options
        update(options)
    }

    @inline(__always)
    var current: CoordinatorOptions {
        var options: CoordinatorOptions = initial
        options.readTimeout = readTimeout.load(ordering: .relaxed)
        options.rangeTimeout = rangeTimeout.load(ordering: .relaxed)
        options.writeTimeout = writeTimeout.load(ordering: .relaxed)
        options.casTimeout = casTimeout.load(ordering: .relaxed)
        options.streamThroughput = streamThroughput.load(ordering: .relaxed)
        return options
    }

    func update(_ options: CoordinatorOptions) {
        readTimeout.store(options.readTimeout, ordering: .relaxed)
        rangeTimeout.store(options.rangeTimeout, ordering: .relaxed)
        writeTimeout.store(options.writeTimeout, ordering: .relaxed)
        casTimeout.store(options.casTimeout, ordering: .relaxed)
        streamThroughput.store(options.streamThroughput, ordering: .relaxed)
    }
}
