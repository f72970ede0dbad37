// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// Keeps freed large buffers for reuse. Malloc would return them to the system, and their page faults cost more than filling them.
///
/// A buffer is a block from malloc, and still has the bytes of its last user. So its owner must show only what it has written.
/// Any thread may use it, since one thread often frees what another has filled.
package final class BufferPool: Sendable {
    private struct SizeClass {
        /// The last one is used first, since it may still be in the processor's cache.
        var addresses: [UInt] = []
        /// How many of the first ones nobody has taken since `giveBackIdle`.
        var idleCount: Int = 0
    }

    private struct State {
        var classes: [SizeClass] = Array(repeating: SizeClass(), count: BufferPool.sizeClass(within: BufferPool.sizeMax) + 1)
        var byteCount: Int = 0
        var limit: Int = 0
    }

    /// That of the process. It keeps nothing until it gets a limit.
    package static let shared: BufferPool = BufferPool()

    /// Malloc reuses smaller buffers by itself.
    package static var sizeMin: Int { 64 << 10 }
    private static var sizeMax: Int { 32 << 20 }

    private let state: Mutex<State> = Mutex(State())

    package init() {}

    deinit { setLimit(0) }

    /// The bytes that it keeps.
    package var byteCount: Int { state.withLock { $0.byteCount } }

    /// A buffer of `count` bytes, or up to an eighth more.
    package func take(atLeast count: Int) -> UnsafeMutableRawBufferPointer {
        takeKept(atLeast: count) ?? .allocate(byteCount: capacity(for: count), alignment: 16)
    }

    /// The same, but nil instead of a new one.
    func takeKept(atLeast count: Int) -> UnsafeMutableRawBufferPointer? {
        guard Self.keeps(count), case let number = Self.sizeClass(holding: count) else { return nil }
        let address: UInt? = state.withLock { state in
            guard let address = state.classes[number].addresses.popLast() else { return nil }
            state.classes[number].idleCount = min(state.classes[number].idleCount, state.classes[number].addresses.count)
            state.byteCount -= Self.size(of: number)
            return address
        }
        return address.map { .init(start: UnsafeMutableRawPointer(bitPattern: $0), count: Self.size(of: number)) }
    }

    /// How large to make a new buffer, so that it can serve the same request again.
    func capacity(for count: Int) -> Int {
        Self.keeps(count) && count <= state.withLock({ $0.limit }) ? Self.size(of: Self.sizeClass(holding: count)) : count
    }

    /// Keeps or frees a block from malloc.
    package func give(_ buffer: UnsafeMutableRawBufferPointer) {
        guard Self.keeps(buffer.count), case let number = Self.sizeClass(within: buffer.count) else { return buffer.deallocate() }
        let address: UInt = UInt(bitPattern: buffer.baseAddress)
        let isKept: Bool = state.withLock { state in
            guard state.byteCount + Self.size(of: number) <= state.limit else { return false }
            state.classes[number].addresses.append(address)
            state.byteCount += Self.size(of: number)
            return true
        }
        if !isKept { buffer.deallocate() }
    }

    /// Sets the most bytes that it keeps, and frees the largest buffers beyond them.
    package func setLimit(_ limit: Int) {
        free { state, number in
            state.limit = limit
            let excess: Int = max(state.byteCount - limit, 0)
            return (excess + Self.size(of: number) - 1) / Self.size(of: number)
        }
    }

    /// Frees the buffers that nobody has taken since the last call.
    package func giveBackIdle() {
        free { state, number in state.classes[number].idleCount }
        state.withLock { state in
            for number in state.classes.indices { state.classes[number].idleCount = state.classes[number].addresses.count }
        }
    }

    /// Frees up to `count` of the oldest buffers of each class. That happens outside the lock, for which shards may wait.
    private func free(_ count: (inout State, _ sizeClass: Int) -> Int) {
        let addresses: [UInt] = state.withLock { state in
            var addresses: [UInt] = []
            for number in state.classes.indices.reversed() {
                let freed: Int = min(count(&state, number), state.classes[number].addresses.count)
                addresses += state.classes[number].addresses.prefix(freed)
                state.classes[number].addresses.removeFirst(freed)
                state.classes[number].idleCount = max(state.classes[number].idleCount - freed, 0)
                state.byteCount -= freed * Self.size(of: number)
            }
            return addresses
        }
        for address in addresses { UnsafeMutableRawPointer(bitPattern: address)?.deallocate() }
    }

    // MARK: Size classes

    private static func keeps(_ count: Int) -> Bool { count >= sizeMin && count <= sizeMax }

    /// Each doubling has eight classes.
    private static func size(of sizeClass: Int) -> Int { (sizeMin / 8 * (8 + sizeClass % 8)) << (sizeClass / 8) }

    private static func sizeClass(within count: Int) -> Int {
        let doublings: Int = sizeMin.leadingZeroBitCount - count.leadingZeroBitCount
        return 8 * doublings + (count >> doublings) / (sizeMin / 8) - 8
    }

    private static func sizeClass(holding count: Int) -> Int { count == sizeMin ? 0 : sizeClass(within: count - 1) + 1 }
}
