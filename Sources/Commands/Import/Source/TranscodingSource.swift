// SPDX-License-Identifier: Apache-2.0

internal import Bytes
import Glibc

/// Converts text to UTF-8 with iconv.
///
/// Bytes that are invalid in the encoding become invalid UTF-8, so that their record is rejected and no other.
final class TranscodingSource: ByteSource {
    private let window: InputWindow
    private let converter: iconv_t
    /// The size of a code unit.
    private let unitSize: Int
    private var output: ByteWriter = ByteWriter(capacity: TranscodingSource.chunkSize)
    private var outputStart: Int = 0
    private let chunk: UnsafeMutablePointer<CChar>

    private static let chunkSize: Int = 64 << 10

    init(_ source: any ByteSource, encoding: String) throws(ImportError) {
        window = try InputWindow(source, offset: 0)
        // A suffix such as //IGNORE would drop characters.
        guard !encoding.isEmpty, !encoding.contains("/"), let opened = iconv_open("UTF-8", encoding), Int(bitPattern: opened) != -1
        else {
            throw .usage("--encoding: unknown encoding \"\(encoding)\"; expected a name such as windows-1252, latin1 or utf-16")
        }
        converter = opened
        unitSize = encoding.hasPrefix("UTF-16") ? 2 : encoding.hasPrefix("UTF-32") ? 4 : 1
        chunk = .allocate(capacity: Self.chunkSize)
    }

    deinit {
        iconv_close(converter)
        chunk.deallocate()
    }

    /// iconv's name for an encoding as people and Python spell it.
    static func name(of encoding: String) -> String {
        let name = encoding.uppercased().replacing("_", with: "-")
        let aliases: [String: String] = [
            "UTF8": "UTF-8", "UTF8SIG": "UTF-8", "UTF16": "UTF-16", "UTF16LE": "UTF-16LE", "UTF16BE": "UTF-16BE", "UTF32": "UTF-32",
            "LATIN1": "ISO-8859-1", "ANSI": "WINDOWS-1252", "WINDOWS1252": "WINDOWS-1252", "MACROMAN": "MACINTOSH",
        ]
        return aliases[name.replacing("-", with: "")] ?? name
    }

    /// The encoding that a byte order mark names.
    static func marked(_ head: [UInt8]) -> String? {
        let marks: [(bytes: [UInt8], name: String)] = [
            ([0xEF, 0xBB, 0xBF], "UTF-8"), ([0xFF, 0xFE, 0, 0], "UTF-32LE"), ([0, 0, 0xFE, 0xFF], "UTF-32BE"),
            ([0xFF, 0xFE], "UTF-16LE"), ([0xFE, 0xFF], "UTF-16BE"),
        ]
        return marks.first { head.starts(with: $0.bytes) }?.name
    }

    /// UTF-16 without a byte order mark, in which every ASCII character has a zero byte.
    static func unmarkedUTF16(_ head: [UInt8]) -> String? {
        let start = head.prefix(64)
        let zeros = [0, 1].map { parity in start.indices.count { $0 % 2 == parity && start[$0] == 0 } }
        guard zeros.contains(0), zeros[0] + zeros[1] > start.count / 4 else { return nil }
        return zeros[0] == 0 ? "UTF-16LE" : "UTF-16BE"
    }

    var name: String { window.source.name }
    var size: Int? { window.source.size }
    var consumed: Int { window.source.consumed }

    func read(into buffer: UnsafeMutableRawBufferPointer) throws(ImportError) -> Int {
        while outputStart == output.count {
            // No character is longer, so one that is incomplete is at the end of the file.
            guard try window.has(8) || !window.bytes.isEmpty else { return 0 }
            convert()
        }
        let part = output.view.dropFirst(outputStart).prefix(min(buffer.count, output.count - outputStart))
        buffer.copyMemory(from: part.buffer)
        outputStart += part.count
        return part.count
    }

    private func convert() {
        let bytes = window.bytes
        var input: UnsafeMutablePointer<CChar>? = UnsafeMutablePointer(mutating: bytes.base.assumingMemoryBound(to: CChar.self))
        var next: UnsafeMutablePointer<CChar>? = chunk
        var (left, room) = (bytes.count, Self.chunkSize)
        _ = iconv(converter, &input, &left, &next, &room)
        output.removeAll()
        outputStart = 0
        output.append(ByteView(chunk, count: Self.chunkSize - room))
        if left == bytes.count {
            output.append(unitSize == 1 && bytes[0] >= 0x80 ? bytes[0] : 0xFF)
            left -= min(unitSize, left)
        }
        window.consume(bytes.count - left)
    }

    func skip(to offset: Int) throws(ImportError) { try skipByReading(offset) }
}
