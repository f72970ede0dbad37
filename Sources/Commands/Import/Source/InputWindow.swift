// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// The unread bytes of a source, buffered as far as a reader looks ahead.
final class InputWindow {
    let source: any ByteSource
    /// The position of `bytes` in the source.
    private(set) var offset: Int
    private var buffer = ByteWriter(capacity: 2 * InputWindow.chunkSize)
    private var start = 0
    private let chunk = UnsafeMutableRawBufferPointer.allocate(byteCount: InputWindow.chunkSize, alignment: 1)

    private static let chunkSize = 256 << 10

    init(_ source: any ByteSource, offset: Int) throws(ImportError) {
        self.source = source
        self.offset = offset
        if offset > 0 { try source.skip(to: offset) }
    }

    deinit { chunk.deallocate() }

    /// Valid until `has` reads more.
    var bytes: ByteView { buffer.view.dropFirst(start) }

    /// Reads until `bytes` has `count` bytes; false if the source ends before that.
    func has(_ count: Int) throws(ImportError) -> Bool {
        while buffer.count - start < count {
            buffer.removeFirst(start)
            start = 0
            let size = try source.read(into: chunk)
            guard size > 0 else { return false }
            buffer.append(ByteView(UnsafeRawBufferPointer(rebasing: chunk[..<size])))
        }
        return true
    }

    func consume(_ count: Int) {
        start += count
        offset += count
    }
}
