// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol

/// The values of a request by bind marker, which outlive the call that bound them.
///
/// The statements of a BATCH text share all markers. To bind these again for each one would take quadratic time.
final class CopiedValues: @unchecked Sendable {  // Immutable.
    private let bytes: UnsafeMutableRawBufferPointer
    private let places: UnsafeMutableBufferPointer<BoundValue>

    init(_ values: MarkerValues) {
        var size: Int = 0
        for marker in 0..<values.count {
            if case .value(let view) = values[marker] { size += view.count }
        }
        bytes = .allocate(byteCount: max(size, 1), alignment: 1)
        places = .allocate(capacity: values.count)
        var offset: Int = 0
        for marker in 0..<values.count {
            var value: BoundValue = values[marker]
            if case .value(let view) = value {
                let copy: UnsafeMutableRawBufferPointer = UnsafeMutableRawBufferPointer(
                    rebasing: bytes[offset..<offset + view.count]
                )
                copy.copyMemory(from: view.buffer)
                value = .value(ByteView(UnsafeRawBufferPointer(copy)))
                offset += view.count
            }
            places.initializeElement(at: marker, to: value)
        }
    }

    deinit {
        bytes.deallocate()
        places.deallocate()
    }

    /// Valid as long as this object.
    var values: MarkerValues { MarkerValues(UnsafeBufferPointer(places)) }
}
