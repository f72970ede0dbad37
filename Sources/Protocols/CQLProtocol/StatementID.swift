// SPDX-License-Identifier: Apache-2.0

package import Bytes
internal import Model

/// What names a prepared statement or a result's metadata: [short bytes]. Up to 16 bytes, which is
/// what servers use, are held in place.
package struct StatementID: Hashable, Sendable, CustomStringConvertible {
    private let count: UInt16
    private let high: UInt64
    private let low: UInt64
    /// All the bytes of a longer id; empty otherwise.
    private let long: [UInt8]

    /// The id of these bytes, at most 65,535.
    package init(_ view: ByteView) {
        invariant(view.count <= Int(UInt16.max), "a statement's id is at most 65535 bytes")
        count = UInt16(truncatingIfNeeded: view.count)
        if view.count == 16 {
            high = view.loadBigEndian(0, as: UInt64.self)
            low = view.loadBigEndian(8, as: UInt64.self)
            long = []
        } else {
            high = 0
            low = 0
            long = view.array
        }
    }

    /// The id of these bytes, at most 65,535.
    package init(_ bytes: [UInt8]) { self = bytes.withView { StatementID($0) } }

    /// The id of 16 bytes.
    package init(high: UInt64, low: UInt64) {
        self.count = 16
        self.high = high
        self.low = low
        self.long = []
    }

    /// Whether both have the same bytes. Written out, since each request asks: other modules find the one that the compiler
    /// makes through a table of functions.
    package static func == (a: StatementID, b: StatementID) -> Bool {
        a.low == b.low && a.high == b.high && a.count == b.count && (a.count == 16 || a.long == b.long)
    }

    /// Whether it has these bytes.
    package func hasBytes(_ view: ByteView) -> Bool {
        guard view.count == 16 else { return view.count == Int(count) && long.withView { $0.equals(view) } }
        return count == 16 && low == view.loadBigEndian(8, as: UInt64.self) && high == view.loadBigEndian(0, as: UInt64.self)
    }

    package var bytes: [UInt8] {
        guard count == 16 else { return long }
        var writer = ByteWriter(capacity: 16)
        writer.appendBigEndian(high)
        writer.appendBigEndian(low)
        return writer.array
    }

    /// A number below `count`, a power of two, by which most ids differ: their place in a small table.
    package func place(among count: Int) -> Int { Int(truncatingIfNeeded: low) & (count - 1) }

    /// The place of the id that has these bytes.
    package static func place(of view: ByteView, among count: Int) -> Int {
        guard view.count == 16 else { return 0 }
        return Int(truncatingIfNeeded: view.loadBigEndian(8, as: UInt64.self)) & (count - 1)
    }

    /// Appends the id as [short bytes].
    package func append(to writer: inout ByteWriter) {
        writer.appendBigEndian(count)
        if count == 16 {
            writer.appendBigEndian(high)
            writer.appendBigEndian(low)
        } else {
            writer.append(long)
        }
    }

    /// The bytes in hexadecimal.
    package var description: String { TextDigits.hexadecimal(bytes) }
}
