// SPDX-License-Identifier: Apache-2.0

package import BSON
package import Bytes

/// A decoded message of MongoDB's wire protocol, in either direction.
package struct WireMessage: Sendable {
    package private(set) var envelope: Envelope
    /// The command, or in `body` the reply.
    ///
    /// An error here leaves the connection usable, and is sent as the reply.
    package private(set) var content: Result<CommandRequest, DocumentError>

    /// The commands that MongoDB still answers as OP_QUERY.
    private static let handshakes: Set = [
        "hello", "isMaster", "ismaster", "buildInfo", "buildinfo", "saslStart", "saslContinue", "authenticate",
    ]
    /// More than any command has.
    ///
    /// It bounds the work of looking for duplicate names.
    private static let sequencesMax = 8
    /// More than any command takes.
    ///
    /// A list of the smallest documents needs five times their bytes.
    private static let sequenceLengthMax: Int = 200_000

    /// Decodes one whole message.
    ///
    /// Its documents are validated and copied, so `bytes` are needed during the call only.
    package init(_ bytes: ByteView) throws(WireError) {
        guard let size = try MessageSize(startOfMessage: bytes), size.length == bytes.count else {
            throw WireError("a message's length differs from that in its header")
        }
        envelope = Envelope(
            size.operation,
            requestID: bytes.loadLittleEndian(4, as: Int32.self),
            responseTo: bytes.loadLittleEndian(8, as: Int32.self)
        )
        content = .success(CommandRequest(body: Document()))
        guard let expandedLength = size.expandedLength else {
            try decode(bytes)
            return
        }
        let number = bytes[MessageSize.compressedHeader - 1]
        guard let compressor = Compressor(rawValue: number) else {
            throw WireError("compressor \(number) is unknown; use snappy, zlib or zstd")
        }
        envelope.compressor = compressor
        // A checksum covers the header that the message had before it was compressed.
        var plain = envelope.header(length: MessageSize.header + expandedLength, operation: size.operation.rawValue)
        try compressor.decompress(bytes.dropFirst(MessageSize.compressedHeader), count: expandedLength, into: &plain)
        try decode(plain.view)
    }

    private mutating func decode(_ message: ByteView) throws(WireError) {
        let fields = message.dropFirst(MessageSize.header)
        switch envelope.operation {
        case .message:
            let sections = try readFlags(of: message)
            content = Result { () throws(DocumentError) in try Self.command(sections: sections) }
        case .query:
            guard fields.count >= 4, let (namespace, rest) = fields.dropFirst(4).splitAtNul, rest.count >= 8 else {
                throw WireError("an OP_QUERY is cut short")
            }
            guard namespace.hasSuffix(".$cmd") else { throw WireError("OP_QUERY can't read a collection; upgrade the driver") }
            content = Result { () throws(DocumentError) in
                try Self.handshake(rest.dropFirst(8), database: String(namespace.dropLast(5)))
            }
        case .reply:
            guard fields.count >= 20 else { throw WireError("an OP_REPLY is cut short") }
            content = Result { () throws(DocumentError) in CommandRequest(body: try Document(validating: fields.dropFirst(20))) }
        }
    }

    /// Reads the flags of an OP_MSG, verifies its checksum, and returns its sections.
    private mutating func readFlags(of message: ByteView) throws(WireError) -> ByteView {
        let start = MessageSize.header + 4
        guard message.count >= start else { throw WireError("an OP_MSG has no flags") }
        let flags = message.loadLittleEndian(MessageSize.header, as: UInt32.self)
        // The high 16 bits are optional.
        guard flags & 0xFFFF & ~(Envelope.checksumFlag | Envelope.moreToComeFlag) == 0 else {
            throw WireError("an OP_MSG has unknown required flags: 0x\(String(flags & 0xFFFF, radix: 16))")
        }
        envelope.hasChecksum = flags & Envelope.checksumFlag != 0
        envelope.isMoreToCome = flags & Envelope.moreToComeFlag != 0
        envelope.isExhaustAllowed = flags & Envelope.exhaustAllowedFlag != 0
        guard envelope.hasChecksum else { return message.dropFirst(start) }
        let end = message.count - 4
        var checksum = CRC32C()
        checksum.add(message.prefix(end))
        guard end >= start, checksum.value == message.loadLittleEndian(end, as: UInt32.self) else {
            throw WireError("an OP_MSG does not match its checksum")
        }
        return message[start..<end]
    }

    private static func command(sections: ByteView) throws(DocumentError) -> CommandRequest {
        var body: Document?
        var sequences: [(name: String, documents: [Document])] = []
        var rest = sections
        while !rest.isEmpty {
            let kind = rest[0]
            guard kind <= 1 else { throw DocumentError(40432, "an OP_MSG has a section of the unknown kind \(kind)") }
            let section = try Validator.lengthPrefixed(rest.dropFirst(1))
            rest = rest.dropFirst(1 + section.count)
            if kind == 0 {
                guard body == nil else { throw DocumentError(40430, "an OP_MSG has more than one body section") }
                body = try Document(validating: section)
                continue
            }
            guard let (name, documents) = section.dropFirst(4).splitAtNul else {
                throw DocumentError(.invalidBSON, "the name of a document sequence does not end with NUL")
            }
            guard sequences.count < sequencesMax else {
                throw DocumentError(.badValue, "an OP_MSG has more than \(sequencesMax) document sequences")
            }
            guard !sequences.contains(where: { $0.name == name }) else {
                throw DocumentError(40431, "an OP_MSG has two document sequences named '\(name.prefix(100))'")
            }
            try checkLength(ofSequence: documents)
            sequences.append((name, try Document.sequence(validating: documents)))
        }
        guard let body else { throw DocumentError(40587, "an OP_MSG has no body section") }
        if let twice = sequences.first(where: { body.field($0.name) != nil }) {
            throw DocumentError(40433, "'\(twice.name.prefix(100))' is both a field of the body and a document sequence")
        }
        return CommandRequest(body: body, sequences: sequences)
    }

    private static func checkLength(ofSequence documents: ByteView) throws(DocumentError) {
        guard documents.count > 5 * sequenceLengthMax else { return }
        var (rest, count): (ByteView, Int) = (documents, 0)
        while !rest.isEmpty { (rest, count) = (rest.dropFirst(try Validator.lengthPrefixed(rest).count), count + 1) }
        guard count > sequenceLengthMax else { return }
        throw DocumentError(.invalidLength, "a document sequence has \(count) documents; a write batch has at most 100000")
    }

    /// The command of an OP_QUERY, as an OP_MSG would carry it.
    private static func handshake(_ bytes: ByteView, database: String) throws(DocumentError) -> CommandRequest {
        var query = try Document(validating: Validator.lengthPrefixed(bytes))
        // Drivers wrap the command when they add a read preference.
        if let first = query.first, ["$query", "query"].contains(first.name), let inner = first.value.asDocument { query = inner }
        let name = query.first?.name ?? ""
        guard handshakes.contains(name) else {
            throw DocumentError(.unsupportedOpQueryCommand, "'\(name.prefix(100))' must be sent as OP_MSG; upgrade the driver")
        }
        var body = DocumentBuilder()
        body.append(contentsOf: query)
        if query.field("$db") == nil { body.append("$db", .string(database)) }
        return CommandRequest(body: body.finish())
    }
}

extension ByteView {
    /// The text before the first NUL and the bytes behind it; nil if there is none.
    fileprivate var splitAtNul: (text: String, rest: ByteView)? {
        buffer.firstIndex(of: 0).map { (String(decoding: prefix($0).buffer, as: UTF8.self), dropFirst($0 + 1)) }
    }
}
