// SPDX-License-Identifier: Apache-2.0

package import Bytes
internal import CHTTPParser

/// Parses the HTTP/1.0 and HTTP/1.1 messages of one connection incrementally.
///
/// Call `append` with received bytes, then `next` until it returns nil. Bodies are streamed, so their limit is the caller's.
/// Apart from the sizes of body parts, events and errors do not depend on how the input was cut.
package final class HTTPParser {
    package enum Kind: Sendable {
        case requests
        /// Responses to any method but HEAD and CONNECT.
        case responses
    }

    package struct Framing: Sendable, Equatable {
        /// Whether the sender allows another message on the connection.
        package let keepsAlive: Bool
        /// The Content-Length, or zero without one.
        package let announcedLength: UInt64
        /// Such a sender knows no interim responses, and expects a close unless it is told otherwise.
        package let isHTTP10: Bool
    }

    package enum Event: Sendable, Equatable {
        case head(HTTPHead, Framing)
        /// A part of the body, without chunk framing.
        case body([UInt8])
        case end
    }

    /// The limit for a head, for what stands between two chunks, and for the trailers.
    private static let framingLimit: Int = 80 << 10
    /// Beast rescans the trailers at each call. Beyond so many bytes, it gets them only when they have ended.
    private static let rescanLimit: Int = 8 << 10

    private let kind: Kind
    private var message: OpaquePointer
    private var progress: TholosHTTPProgress = TholosHTTPProgress()
    private var failure: HTTPError?
    private var buffer: [UInt8] = []
    /// The offset in `buffer` up to which Beast has consumed it.
    private var consumed: Int = 0
    /// The offset in `buffer` at which the search for a line's end continues.
    private var scanned: Int = 0
    /// The bytes scanned since the last event. Beast's own limit counts per call, and leaves out chunk headers and trailers.
    private var framingSize: Int = 0

    package init(_ kind: Kind) {
        self.kind = kind
        message = tholos_http_new(kind == .requests)
    }

    deinit { tholos_http_free(message) }

    /// Whether the current message is a response without a length. It has no `end` event: the connection's close completes it.
    package var endsAtClose: Bool { progress.ends_at_close }

    package func append(_ bytes: ByteView) {
        buffer.removeFirst(consumed)
        scanned -= consumed
        consumed = 0
        buffer.append(contentsOf: bytes.buffer)
    }

    /// The next event, or nil if that takes more input. After an error, each call throws it again.
    package func next() throws(HTTPError) -> Event? {
        if let failure { throw failure }
        do {
            let event = try parseEvent()
            if event != nil { framingSize = 0 }
            return event
        } catch {
            failure = error
            throw error
        }
    }

    private func parseEvent() throws(HTTPError) -> Event? {
        while !progress.is_done {
            if progress.expects_body { return try parseBody() }
            let hadHead = progress.has_head
            if !hadHead, framingSize == 0 { skipEmptyLines() }
            guard try scanLine() else { return nil }
            if kind == .requests, !hadHead, framingSize == scanned - consumed { collapseSpacesOfRequestLine() }
            let lineStart = buffer[consumed..<scanned - 1].lastIndex(of: .lineFeed).map { $0 + 1 } ?? consumed
            let isEmptyLine = scanned - lineStart == 2
            blankMalformedConnectionOptions(from: lineStart)
            if hadHead, lineStart - consumed > Self.rescanLimit, !isEmptyLine { continue }
            try feed(upTo: scanned)
            // After an open quote Beast would wait for more, and rescan everything at each empty line.
            if hadHead, isEmptyLine, lineStart > consumed { throw .malformed("a chunk header or a trailer is incomplete") }
            if progress.has_head, !hadHead { return headEvent() }
        }
        tholos_http_free(message)
        message = tholos_http_new(kind == .requests)
        progress = TholosHTTPProgress()
        return .end
    }

    private func parseBody() throws(HTTPError) -> Event? {
        guard consumed < buffer.count else { return nil }
        let start = consumed
        try feed(upTo: buffer.count)
        scanned = consumed
        return .body(Array(buffer[start..<consumed]))
    }

    /// Some clients send a line break after a body (RFC 9112, 2.2), which Beast would refuse.
    private func skipEmptyLines() {
        consumed = buffer[consumed...].firstIndex { $0 != .carriageReturn && $0 != .lineFeed } ?? buffer.count
        scanned = consumed
    }

    /// A server may accept several spaces between the parts of this line (RFC 9112, 3), which Beast would refuse.
    private func collapseSpacesOfRequestLine() {
        let space = UInt8(ascii: " ")
        let line = Array(buffer[consumed..<scanned].split(separator: space).joined(separator: [space]))
        consumed = scanned - line.count
        buffer.replaceSubrange(consumed..<scanned, with: line)
    }

    /// Beast refuses a message for an option such as `keep alive;`, which only has to be ignored like any unknown one.
    private func blankMalformedConnectionOptions(from lineStart: Int) {
        let line = buffer[lineStart..<scanned - 2]
        guard let colon = line.firstIndex(of: UInt8(ascii: ":")),
            ["connection", "proxy-connection"].contains(String(decoding: line[..<colon], as: UTF8.self).lowercased())
        else { return }
        for option in line[(colon + 1)...].split(separator: UInt8(ascii: ",")) {
            let words = String(decoding: option, as: UTF8.self).split { $0 == " " || $0 == "\t" }
            if words.count == 1, words[0].allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "-") }) { continue }
            buffer.replaceSubrange(option.indices, with: repeatElement(UInt8(ascii: "-"), count: option.count))
        }
    }

    /// Advances `scanned` past the next line, and returns false if that line is incomplete.
    ///
    /// Beast gets whole lines, because after a partial one it reports no error until it sees an empty line. A peer that speaks
    /// a binary protocol or ends its lines wrongly never sends one, so it is refused here.
    private func scanLine() throws(HTTPError) -> Bool {
        let limit = Self.framingLimit
        while scanned < buffer.count {
            guard framingSize < limit else {
                throw progress.has_head ? .chunkFramingTooLarge(limit: limit) : .headTooLarge(limit: limit)
            }
            let byte = buffer[scanned]
            // A server of another protocol may send a prompt without a line break, and then wait.
            if kind == .responses, !progress.has_head, let expected = "HTTP/".utf8.dropFirst(framingSize).first, byte != expected {
                throw .malformed("a response must begin with HTTP/")
            }
            let followsReturn = scanned > consumed && buffer[scanned - 1] == .carriageReturn
            scanned += 1
            framingSize += 1
            if followsReturn, byte == .lineFeed { return true }
            if followsReturn || byte == .lineFeed { throw .malformed("lines must end with CR LF") }
            if byte.isForbiddenInLine, byte != .carriageReturn { throw .malformed("control character \(byte) outside the body") }
        }
        return false
    }

    private func feed(upTo end: Int) throws(HTTPError) {
        progress = buffer[consumed..<end].withUnsafeBytes { tholos_http_feed(message, $0.baseAddress, $0.count) }
        guard progress.error.count == 0 else { throw .malformed(progress.error.string) }
        consumed += progress.consumed
    }

    private func headEvent() -> Event {
        let parsed = tholos_http_head(message)
        var head =
            switch kind {
            case .requests: HTTPHead(.request(method: parsed.method.string, target: parsed.target.string))
            case .responses: HTTPHead(.response(status: Int(parsed.status)))
            }
        for index in 0..<parsed.field_count {
            let field = tholos_http_field(message, index)
            head.add(field.name.string, field.value.string)
        }
        let framing = Framing(
            keepsAlive: parsed.keeps_alive,
            announcedLength: parsed.content_length,
            isHTTP10: parsed.version == 10
        )
        return .head(head, framing)
    }
}

extension TholosHTTPText {
    fileprivate var string: String { String(decoding: UnsafeRawBufferPointer(start: start, count: count), as: UTF8.self) }
}
