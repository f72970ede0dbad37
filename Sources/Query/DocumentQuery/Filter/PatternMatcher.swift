// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CPCRE2
internal import Environment
internal import Glibc

/// The memory and limits with which one thread runs PCRE2, for all patterns.
///
/// It reports the time and the memory of a match to `Work`. Reusing it keeps matching free of allocations.
final class PatternMatcher {
    /// What the callouts of a pattern charge.
    struct Rates {
        /// The units for each item.
        var item: Int = 1
        /// The units for 8 bytes that the match has moved.
        var distance: Int = 1
    }

    private static let heapKibibytesMax: UInt32 = 256 << 10
    /// PCRE2 keeps its backtracking frames with the match data.
    ///
    /// More bytes are freed after the match.
    private static let keptSizeMax: Int = 128 << 10

    private static let key: pthread_key_t = {
        var key: pthread_key_t = pthread_key_t()
        let status: Int32 = pthread_key_create(&key) { address in
            if let address { Unmanaged<PatternMatcher>.fromOpaque(address).release() }
        }
        invariant(status == 0, "the system refused a thread-local value")
        return key
    }()

    static var current: PatternMatcher {
        if let address = pthread_getspecific(key) { return Unmanaged.fromOpaque(address).takeUnretainedValue() }
        let matcher: PatternMatcher = PatternMatcher()
        pthread_setspecific(key, Unmanaged.passRetained(matcher).toOpaque())
        return matcher
    }

    var rates: Rates = Rates()
    private var allocator: OpaquePointer?
    private var limits: OpaquePointer?
    private var data: OpaquePointer?
    private var pairCount: Int = 0
    /// The largest block that `data` has allocated.
    private var heapSize: Int = 0
    /// What the match has added to `Work.held`.
    private var heldSize: Int = 0
    /// Where the last callout was in the text.
    private var position: Int = 0

    private init() {
        let address: UnsafeMutableRawPointer = Unmanaged.passUnretained(self).toOpaque()
        allocator = pcre2_general_context_create_8(
            { size, address in PatternMatcher.at(address)?.reserve(size) == true ? malloc(size) : nil },
            { block, _ in free(block) },
            address
        )
        limits = pcre2_match_context_create_8(allocator)
        invariant(limits != nil, "out of memory")
        pcre2_set_heap_limit_8(limits, Self.heapKibibytesMax)
        pcre2_set_callout_8(
            limits,
            { block, address in
                PatternMatcher.at(address)?.advance(to: block?.pointee.current_position ?? 0) == true ? 0 : PCRE2_ERROR_CALLOUT
            },
            address
        )
    }

    deinit {
        pcre2_match_data_free_8(data)
        pcre2_match_context_free_8(limits)
        pcre2_general_context_free_8(allocator)
    }

    private static func at(_ address: UnsafeMutableRawPointer?) -> PatternMatcher? {
        address.map { Unmanaged.fromOpaque($0).takeUnretainedValue() }
    }

    /// PCRE2 doubles its frames, and frees the old ones after it has copied them.
    private func reserve(_ size: Int) -> Bool {
        guard size > Self.keptSizeMax else { return true }
        let others: Int = Work.held - heldSize
        (heapSize, heldSize) = (max(heapSize, size), size + size / 2)
        return Work.charge(size / 32) && Work.hold(others + heldSize)
    }

    private func advance(to next: Int) -> Bool {
        defer { position = next }
        // A recursion searches the frames.
        return Work.charge(rates.item + abs(next - position) * rates.distance / 8 + heapSize >> 14)
    }

    /// Returns the result of `pcre2_match`.
    ///
    /// Call `finish` after the last match.
    ///
    /// - Parameter pairs: how many `ranges` are wanted.
    /// - Parameter steps: the most backtracking steps at each start position.
    func match(_ code: OpaquePointer, _ text: ByteView, from start: Int, pairs: Int, steps: Int, options: UInt32 = 0) -> Int32 {
        if data == nil || pairs > pairCount {
            pcre2_match_data_free_8(data)
            (data, pairCount) = (pcre2_match_data_create_8(UInt32(pairs), allocator), pairs)
        }
        guard let data else { return PCRE2_ERROR_NOMEMORY }
        position = start
        pcre2_set_match_limit_8(limits, UInt32(steps))
        let subject: UnsafePointer<UInt8> = text.base.assumingMemoryBound(to: UInt8.self)
        return pcre2_match_8(code, subject, text.count, start, PCRE2_NO_UTF_CHECK | options, data, limits)
    }

    /// The byte ranges of the last match and of its groups; nil for a group that took no part.
    func ranges(count: Int) -> [Range<Int>?] {
        let offsets: UnsafeBufferPointer<Int> = UnsafeBufferPointer(start: pcre2_get_ovector_pointer_8(data), count: 2 * count)
        return stride(from: 0, to: offsets.count, by: 2).map {
            offsets[$0] < 0 ? nil : min(offsets[$0], offsets[$0 + 1])..<offsets[$0 + 1]
        }
    }

    /// Gives back the memory of a large match.
    func finish() {
        guard heapSize > 0 else { return }
        pcre2_match_data_free_8(data)
        Work.hold(Work.held - heldSize)
        (data, heapSize, heldSize) = (nil, 0, 0)
    }
}
