// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Model

/// One file of an SSTable, read through a buffer.
///
/// The file is open only while the buffer is filled, so a merge of thousands of SSTables stays within the limit of open files.
final class ComponentFile {
    let path: String
    let size: Int
    private let fileSystem: any FileSystem
    private let readAhead: Int
    private var buffer: ByteWriter = ByteWriter()
    private var bufferOffset: Int = 0

    /// Returns nil if there is no such file.
    init?(_ path: String, _ fileSystem: any FileSystem, readAhead: Int = 4096) throws(CassandraError) {
        do {
            guard case .file(let size)? = try fileSystem.kind(path) else { return nil }
            self.size = size
        } catch {
            throw .unreadable(error)
        }
        self.path = path
        self.fileSystem = fileSystem
        self.readAhead = readAhead
    }

    /// The bytes are valid until the next call.
    func read(at offset: Int, count: Int) throws(CassandraError) -> ByteView {
        if offset < bufferOffset || count > buffer.count - (offset - bufferOffset) {
            buffer.removeAll()
            bufferOffset = offset
            do throws(FileError) {
                let file = try fileSystem.open(path)
                try buffer.append(upTo: max(0, min(max(count, readAhead), size - offset))) { (target) throws(FileError) in
                    target.isEmpty ? 0 : try file.read(at: offset, into: target)
                }
            } catch {
                throw .unreadable(error)
            }
            guard count <= buffer.count else {
                throw damaged(
                    at: min(size, offset + buffer.count),
                    "the file ends here; \(count) bytes are expected at offset \(offset)"
                )
            }
        }
        return buffer.view.dropFirst(offset - bufferOffset).prefix(count)
    }

    /// Decodes the start of a file of metadata.
    func decode<Value>(limit: Int, _ body: (inout ByteReader) throws(MalformedBytes) -> Value) throws(CassandraError) -> Value {
        var reader = ByteReader(try read(at: 0, count: min(size, limit)))
        defer { releaseBuffer() }
        do { return try body(&reader) } catch { throw damaged(at: error.offset, "expected \(error.expected)") }
    }

    func text() throws(CassandraError) -> String { try decode(limit: 1 << 16) { String(decoding: $0.view.buffer, as: UTF8.self) } }

    func releaseBuffer() { buffer.removeAll(keepingAtMost: 0) }

    func damaged(at offset: Int, _ reason: String) -> CassandraError { .damaged(path, at: offset, reason) }
}

extension ByteReader {
    /// Reads what Java's `writeUTF` wrote.
    mutating func readJavaString() throws(MalformedBytes) -> String {
        String(decoding: try readView(Int(try readBigEndian(UInt16.self))).buffer, as: UTF8.self)
    }

    /// Reads a Java class name, without its package.
    mutating func readClassName() throws(MalformedBytes) -> String { String(try readJavaString().split(separator: ".").last ?? "") }

    /// Reads a number of bytes or items that follow, each of which has at least one byte.
    mutating func readVIntCount() throws(MalformedBytes) -> Int {
        let count = try readUnsignedVInt()
        guard count <= UInt64(remaining) else { throw failure("a length of at most \(remaining), not \(count)") }
        return Int(count)
    }

    mutating func readVIntPrefixed() throws(MalformedBytes) -> ByteView { try readView(try readVIntCount()) }

    func failure(_ expected: String) -> MalformedBytes { MalformedBytes(offset: offset, expected: expected) }
}
