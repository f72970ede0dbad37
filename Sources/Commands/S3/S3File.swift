// SPDX-License-Identifier: Apache-2.0

import Environment
import Synchronization

/// An object that is read at any offset, in pages.
package final class S3File: ReadableFile {
    private typealias Page = (start: Int, bytes: [UInt8])

    /// A scan of an SSTable goes back and forth between its rows and the index blocks that follow them.
    package static let pagesMax: Int = 3

    package let path: String
    package let size: Int
    private let key: String
    private let connection: S3Connection
    private let pageSize: Int
    /// The one that was used last is last.
    private let pages: Mutex<[Page]> = Mutex([])

    package init(_ object: S3Connection.Object, path: String, pageSize: Int, _ connection: S3Connection) {
        self.path = path
        size = object.size
        key = object.key
        self.connection = connection
        self.pageSize = min(pageSize, S3Connection.responseSizeMax)
    }

    package func read(at offset: Int, into buffer: UnsafeMutableRawBufferPointer) throws(FileError) -> Int {
        let end = min(offset + buffer.count, size)
        var position = offset
        while position < end {
            let skipped = position % pageSize
            let bytes = try page(at: position - skipped)
            let count = min(bytes.count - skipped, end - position)
            guard count > 0 else { break }
            let target = UnsafeMutableRawBufferPointer(rebasing: buffer[(position - offset)...])
            bytes.withUnsafeBytes { target.copyMemory(from: UnsafeRawBufferPointer(rebasing: $0[skipped..<skipped + count])) }
            position += count
        }
        return position - offset
    }

    package func readIfCached(at offset: Int, into buffer: UnsafeMutableRawBufferPointer) -> Int? { nil }

    private func page(at start: Int) throws(FileError) -> [UInt8] {
        let kept = pages.withLock { $0 }
        let bytes: [UInt8]
        do {
            bytes = try kept.first { $0.start == start }?.bytes ?? connection.get(key, start..<min(start + pageSize, size))
        } catch {
            throw FileError(operation: .read, path: path, reason: .system(code: 5, text: "\(error)"))
        }
        var recent = Array(kept.filter { $0.start != start }.suffix(Self.pagesMax - 1))
        recent.append((start, bytes))
        pages.withLock { [recent] in $0 = recent }
        return bytes
    }
}
