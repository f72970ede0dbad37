// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Glibc

typealias BytePointer = UnsafeMutablePointer<UInt8>
typealias WordPointer = UnsafeMutablePointer<UInt64>

/// Memory for one block at a time, which is neither initialized nor checked. `ColumnFormat.padding` elements follow it.
struct Scratch<Element: BitwiseCopyable>: ~Copyable {
    private(set) var base: UnsafeMutablePointer<Element> = .allocate(capacity: ColumnFormat.padding)
    private var capacity: Int = 0

    deinit { base.deallocate() }

    /// Loses the content if it has to grow, or if a rare large block has left far more than is needed.
    @discardableResult
    mutating func prepare(_ count: Int) -> UnsafeMutablePointer<Element> {
        guard count > capacity || capacity > max(8 * count, (256 << 10) / MemoryLayout<Element>.stride) else { return base }
        base.deallocate()
        capacity = count + count / 4
        base = .allocate(capacity: capacity + ColumnFormat.padding)
        return base
    }
}

/// One object for each thread, which is freed when the thread ends.
struct PerThread<Object: AnyObject>: Sendable {
    private let key: pthread_key_t

    init(key: pthread_key_t) { self.key = key }

    func object(orElse make: () -> Object) -> Object {
        if let known = pthread_getspecific(key) { return Unmanaged<Object>.fromOpaque(known).takeUnretainedValue() }
        let object: Object = make()
        invariant(pthread_setspecific(key, Unmanaged.passRetained(object).toOpaque()) == 0, "no memory for a thread's value")
        return object
    }
}

/// A key whose values are retained objects.
func makeThreadKey() -> pthread_key_t {
    var key: pthread_key_t = pthread_key_t()
    let status: Int32 = pthread_key_create(&key) { pointer in
        if let pointer { Unmanaged<AnyObject>.fromOpaque(pointer).release() }
    }
    invariant(status == 0, "the process has no thread keys left")
    return key
}

/// These may touch up to 16 bytes beyond those that count. The format is little-endian, like all supported machines.
extension UnsafeMutablePointer<UInt8> {
    @inline(__always) var word: UInt64 { UnsafeRawPointer(self).loadUnaligned(as: UInt64.self) }
    @inline(__always) var halfWord: Int { Int(UnsafeRawPointer(self).loadUnaligned(as: UInt32.self)) }

    /// The first `count` bytes of `word`, which may be more than it has.
    @inline(__always) func word(prefix count: Int) -> UInt64 { count >= 8 ? word : word & ((1 &<< UInt64(8 &* count)) &- 1) }

    @inline(__always) func store<Value: BitwiseCopyable>(_ value: Value) {
        UnsafeMutableRawPointer(self).storeBytes(of: value, as: Value.self)
    }

    /// Copies whole vectors, which is faster than a call for a few bytes. The two ranges must not overlap.
    @inline(__always)
    mutating func put(_ source: BytePointer, count: Int) {
        var done: Int = 0
        repeat {
            (self + done).store(UnsafeRawPointer(source + done).loadUnaligned(as: SIMD16<UInt8>.self))
            done &+= 16
        } while done < count
        self += count
    }

    @inline(__always)
    mutating func put(_ byte: UInt8) {
        pointee = byte
        self += 1
    }

    @inline(__always)
    mutating func put(varint count: Int) { put(varint: UInt64(truncatingIfNeeded: count)) }

    @inline(__always)
    mutating func put(varint value: UInt64) {
        guard value >= 0x80 else { return put(UInt8(truncatingIfNeeded: value)) }
        // The groups of seven bits move apart without a loop, since each timestamp has eight.
        var groups: UInt64 = value & 0x0FFF_FFFF | (value & 0x00FF_FFFF_F000_0000) &<< 4
        groups = groups & 0x0000_3FFF_0000_3FFF | (groups & 0x0FFF_C000_0FFF_C000) &<< 2
        groups = groups & 0x007F_007F_007F_007F | (groups & 0x3F80_3F80_3F80_3F80) &<< 1
        let size: Int = ((value.width &+ 6) &* 37) &>> 8
        guard size <= 8 else {
            store(groups | 0x8080_8080_8080_8080)
            (self + 8).store(UInt16(truncatingIfNeeded: value &>> 56 | 0x100))
            return self += size
        }
        store(groups | 0x8080_8080_8080_8080 & ((1 &<< UInt64(truncatingIfNeeded: 8 &* size &- 8)) &- 1))
        self += size
    }

    /// It reads at most ten bytes. The caller checks afterwards that it has not passed the end.
    @inline(__always)
    mutating func takeVarint() -> UInt64 {
        var byte: UInt8 = pointee
        self += 1
        guard byte >= 0x80 else { return UInt64(byte) }
        var (value, shift): (UInt64, UInt64) = (UInt64(byte & 0x7F), 7)
        repeat {
            byte = pointee
            self += 1
            value |= UInt64(byte & 0x7F) &<< shift
            shift &+= 7
        } while byte >= 0x80 && shift < 64
        return value
    }
}

/// Reads bytes that have padding behind them, and never gets beyond their end.
struct PaddedReader {
    var place: BytePointer
    let end: BytePointer

    var remaining: Int { end - place }

    @inline(__always)
    mutating func byte() throws(ColumnFailure) -> UInt8 { try skip(1).pointee }

    @inline(__always)
    mutating func varint() throws(ColumnFailure) -> UInt64 {
        let value: UInt64 = place.takeVarint()
        guard place <= end else { throw ColumnFailure() }
        return value
    }

    @inline(__always)
    mutating func count(max limit: Int) throws(ColumnFailure) -> Int {
        let value: UInt64 = try varint()
        guard limit >= 0, value <= UInt64(limit) else { throw ColumnFailure() }
        return Int(truncatingIfNeeded: value)
    }

    /// Returns where the bytes begin.
    @inline(__always)
    @discardableResult
    mutating func skip(_ count: Int) throws(ColumnFailure) -> BytePointer {
        guard count <= remaining else { throw ColumnFailure() }
        defer { place += count }
        return place
    }
}
