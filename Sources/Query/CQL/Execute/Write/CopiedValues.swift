// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol

/// The values of a request by bind marker, which outlive the call that bound them.
///
/// The statements of a BATCH text share all markers. To bind these again for each one would take quadratic time.
final class CopiedValues: @unchecked Sendable {  // Immutable.
    private let bytes: UnsafeMutableRawBufferPointer
    private let places: UnsafeMutableBufferPointer<BoundValue>

    /// - Parameter more: the values of further markers; nil is null.
    init(_ values: MarkerValues, appending more: [[UInt8]?] = []) {
        var size: Int = more.reduce(0) { $0 + ($1?.count ?? 0) }
        for marker in 0..<values.count {
            if case .value(let view) = values[marker] { size += view.count }
        }
        bytes = .allocate(byteCount: max(size, 1), alignment: 1)
        places = .allocate(capacity: values.count + more.count)
        var offset: Int = 0
        func copied(_ view: ByteView) -> BoundValue {
            let copy: UnsafeMutableRawBufferPointer = UnsafeMutableRawBufferPointer(rebasing: bytes[offset..<offset + view.count])
            copy.copyMemory(from: view.buffer)
            offset += view.count
            return .value(ByteView(UnsafeRawBufferPointer(copy)))
        }
        for marker in 0..<values.count {
            var value: BoundValue = values[marker]
            if case .value(let view) = value { value = copied(view) }
            places.initializeElement(at: marker, to: value)
        }
        for (marker, value) in zip(values.count..., more) {
            places.initializeElement(at: marker, to: value?.withView(copied) ?? .null)
        }
    }

    deinit {
        bytes.deallocate()
        places.deallocate()
    }

    /// Valid as long as this object.
    var values: MarkerValues { MarkerValues(UnsafeBufferPointer(places)) }
}
