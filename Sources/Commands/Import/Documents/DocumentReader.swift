// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes

/// A record of an input file, as a document or with the reason why it is none.
struct DocumentRecord: Sendable {
    /// Another value for the text of a key's field, which this import reads as `own`.
    struct OtherKey: Sendable {
        let path: String
        let own: Value
        let value: Value
        /// Whether `value` is a number that stands for another text, as 1.1 does for `1.10`.
        let isRespelled: Bool
    }

    /// The line on which it begins.
    ///
    /// In a BSON dump, the number of the document.
    let line: Int
    /// The record as it was written, for the reject file; nil for a valid document of a BSON dump.
    var text: [UInt8]?
    var content: Result<Document, DocumentError>
    /// Whether `text` is only the beginning of the record.
    var isCut = false
    /// The document of a BSON dump, if options have changed `content`.
    var original: Document?
    /// For a key from CSV: the values that an earlier import may have made of the same texts.
    var otherKeys: [OtherKey] = []

    mutating func reject(_ reason: String) {
        if text == nil, case .success(let document) = content {
            var json: [UInt8] = []
            ExtendedJSON.append(.document(original ?? document), .canonical, isExact: true, to: &json)
            text = json
        }
        content = .rejected(reason)
    }
}

extension Result<Document, DocumentError> {
    static func rejected(_ reason: String) -> Self { .failure(DocumentError(.failedToParse, reason)) }
}

/// Reads the records of one file in order.
///
/// Its memory is bounded by the largest record.
protocol DocumentReader: AnyObject {
    /// Where the next record begins, in decompressed bytes. A reader that is opened there reads the same records.
    var offset: Int { get }
    var line: Int { get }
    /// The bytes read of the file's size on disk.
    var consumed: Int { get }

    /// Nil at the end of the file.
    func next() throws(ImportError) -> DocumentRecord?

    /// Warnings about the records since the last call and, at the end of the file, what was skipped.
    func takeRemarks(path: String, isAtEnd: Bool) -> [String]
}

extension DocumentReader {
    func takeRemarks(path: String, isAtEnd: Bool) -> [String] { [] }
}

/// Reads BSON documents that follow each other, as mongodump writes a collection.
final class BSONDumpReader: DocumentReader {
    private let window: InputWindow
    private(set) var line: Int

    /// MongoDB's limit for documents that it handles internally.
    private static let sizes = 5...Document.sizeMax + (16 << 10)
    static let archiveMagic: [UInt8] = [0x6D, 0xE2, 0x99, 0x81]

    init(_ source: any ByteSource, offset: Int, line: Int) throws(ImportError) {
        window = try InputWindow(source, offset: offset)
        self.line = line
    }

    var offset: Int { window.offset }
    var consumed: Int { window.source.consumed }

    /// Whether the first bytes of a file look like a dump.
    ///
    /// Text in UTF-8 has no NUL, which a document's size always has.
    static func recognizes(_ head: [UInt8]) -> Bool {
        guard head.count >= 5, !head.starts(with: archiveMagic) else { return head.count >= 5 }
        let size = Int(head.withView { $0.loadLittleEndian(0, as: Int32.self) })
        return sizes.contains(size) && (size == 5 || BSONType(rawValue: head[4]) != nil)
            && (size > head.count || head[size - 1] == 0)
    }

    func next() throws(ImportError) -> DocumentRecord? {
        guard try window.has(1) else { return nil }
        let size = try window.has(4) ? Int(window.bytes.loadLittleEndian(0, as: Int32.self)) : 5
        guard Self.sizes.contains(size) else {
            if offset == 0, window.bytes.buffer.starts(with: Self.archiveMagic) {
                throw .usage("\(window.source.name) is an archive of mongodump; to restore it, name no collection")
            }
            // Without its size, the next document cannot be found.
            throw .failure("\(window.source.name) is damaged or not BSON: the document at byte \(offset) has the size \(size)")
        }
        let isWhole = try window.has(size)
        let bytes = window.bytes.prefix(min(size, window.bytes.count))
        let content: Result<Document, DocumentError> =
            isWhole
            ? Result { () throws(DocumentError) in try Document(validating: bytes) }
            : .rejected("the file ends after \(bytes.count) bytes of a document")
        window.consume(bytes.count)
        line += 1
        let text = (try? content.get()) == nil ? Array(Base64.encode(bytes.buffer).utf8) : nil
        return DocumentRecord(line: line - 1, text: text, content: content)
    }
}
