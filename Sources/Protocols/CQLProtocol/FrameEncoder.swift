// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// Turns messages into the bytes of a connection; the counterpart of `FrameDecoder`.
///
/// Frames gather until `withOutput`; in v5, small ones share a segment.
package struct FrameEncoder: ~Copyable {
    /// Bodies shorter than this are not worth compressing.
    private static let compressionThreshold = 128
    /// The most memory that is kept after `withOutput`, of each writer.
    private static let keptCapacity = 1 << 20
    /// Each writer has no more than this, unless there was something long.
    private static let usualCapacity = 16 << 10
    /// The longest body that drivers take of a server: at 256 MB they end the connection, with all that is under way on it.
    package static let answerMax = 250_000_000
    /// A result of more bytes is in memory at most twice at a time, also where a third copy would be faster.
    package static let hugeSize = 20 << 20

    private let answerMax: Int
    /// The version of all frames.
    package private(set) var version: ProtocolVersion
    private var codec = Codec.none
    private var isSegmented = false
    private var output = ByteWriter(capacity: 1024)
    /// Whole envelopes that are not yet in a segment: at most `Segment.payloadMax` bytes.
    private var envelopes = ByteWriter()
    private var scratch = ByteWriter()

    /// - Parameter answerMax: the longest body of a response. In the place of a longer one an error is sent.
    package init(version: ProtocolVersion = .newest, answerMax: Int = FrameEncoder.answerMax) {
        self.version = version
        self.answerMax = answerMax
    }

    /// Fixes the version, and how bodies (v3, v4) or segments (v5) are compressed.
    package mutating func negotiate(version: ProtocolVersion, codec: Codec) {
        self.version = version
        self.codec = codec
    }

    /// From here on everything is in v5's segments.
    package mutating func beginSegments() { isSegmented = true }

    /// An encoder of nothing that has agreed on the same.
    package func another() -> FrameEncoder {
        var other = FrameEncoder(version: version, answerMax: answerMax)
        other.codec = codec
        other.isSegmented = isSegmented
        return other
    }

    /// The bytes waiting to go out, without what segments add.
    package var pendingCount: Int {
        // Not that it changes anything: but to ask an encoder otherwise, other modules copy it first, for each answer.
        mutating get { output.count + envelopes.count }
    }

    /// Adds a frame; `fill` appends its body.
    package mutating func add(_ header: FrameHeader, _ fill: (inout ByteWriter) -> Void) {
        if isSegmented {
            let start = envelopes.count
            Self.append(header, answerMax, to: &envelopes, fill)
            if envelopes.count > Segment.payloadMax { spill(from: start) }
        } else if codec != .none, header.version != .v5, header.opcode != .startup {
            addCompressed(header, fill)
        } else {
            Self.append(header, answerMax, to: &output, fill)
        }
    }

    /// Adds the answer to a statement that gives nothing, as most writes do.
    package mutating func addVoid(stream: Int16) {
        let header = FrameHeader(version: version, isResponse: true, stream: stream, opcode: .result)
        if isSegmented {
            let start = envelopes.count
            Self.appendVoid(header, to: &envelopes)
            if envelopes.count > Segment.payloadMax { spill(from: start) }
        } else {
            // So short a body isn't worth compressing.
            Self.appendVoid(header, to: &output)
        }
    }

    private static func appendVoid(_ header: FrameHeader, to writer: inout ByteWriter) {
        header.append(to: &writer, bodyCount: MemoryLayout<Int32>.size)
        writer.appendBigEndian(StatementResult.voidKind)
    }

    /// Adds the answer to a statement that gives rows, as most reads do: the copies of a `Response` around them would cost
    /// more than the rows.
    package mutating func addRows(_ rows: RowsResult, stream: Int16) {
        let header = FrameHeader(version: version, isResponse: true, stream: stream, opcode: .result)
        if isSegmented, rows.byteCount > Segment.payloadMax {
            addInSegments(rows, header)
        } else if isSegmented {
            let start = envelopes.count
            Self.append(rows, header, answerMax, to: &envelopes)
            if envelopes.count > Segment.payloadMax { spill(from: start) }
        } else if codec == .none || rows.byteCount > Self.hugeSize {
            Self.append(rows, header, answerMax, to: &output)
        } else {
            add(header) { rows.appendResult(to: &$0, version: header.version) }
        }
    }

    /// Copies rows that fill several segments straight into them.
    private mutating func addInSegments(_ rows: RowsResult, _ header: FrameHeader) {
        if envelopes.count > 0 { seal(envelopes.view, isSelfContained: true) }
        envelopes.removeAll()
        header.append(to: &envelopes, bodyCount: 0)
        rows.appendHead(to: &envelopes, version: header.version)
        let count = envelopes.count - FrameHeader.length + rows.byteCount
        guard count <= answerMax else {
            envelopes.removeAll()
            return Self.appendRefusal(of: header, answerMax, to: &envelopes)
        }
        envelopes.putBigEndian(Int32(count), at: 5)
        rows.withCellBytes { cells in
            // The head and the first cells fill whole segments.
            let first = min(Segment.payloadMax - envelopes.count % Segment.payloadMax, cells.count)
            envelopes.append(cells.prefix(first))
            reserveSegments(for: count)
            sealParts(of: envelopes.view)
            sealParts(of: cells.dropFirst(first))
        }
        envelopes.removeAll(keepingAtMost: Self.keptCapacity)
    }

    /// Adds the error for a connection's first frame, in a frame that a client of `version` can read.
    ///
    /// Versions 1 and 2 have a header of eight bytes. Clients of unknown versions get the newest.
    package mutating func addRefusal(_ error: CQLError, stream: Int16, toVersion version: UInt8) {
        guard version == 1 || version == 2 else {
            negotiate(version: ProtocolVersion(rawValue: version) ?? .newest, codec: .none)
            return add(.error(error), stream: stream)
        }
        scratch.removeAll()
        error.append(to: &scratch, version: .v3)
        output.append([0x80 | version, 0, UInt8(truncatingIfNeeded: stream), Opcode.error.rawValue])
        output.appendBigEndian(Int32(scratch.count))
        output.append(scratch.view)
    }

    /// Takes over everything that was added to another encoder, which has agreed on the same.
    package mutating func add(contentOf other: inout FrameEncoder) {
        // Responses may go out in any order.
        if other.output.count > (output.count == 0 ? Self.keptCapacity : max(output.count, Self.hugeSize)) { swap(&output, &other.output) }
        other.withOutput { output.append($0) }
    }

    /// Hands over everything that was added, and forgets it.
    package mutating func withOutput<R>(_ body: (ByteView) -> R) -> R {
        if envelopes.count > 0 {
            seal(envelopes.view, isSelfContained: true)
        }
        let result = body(output.view)
        output.removeAll(keepingAtMost: Self.keptCapacity)
        envelopes.removeAll(keepingAtMost: Self.keptCapacity)
        scratch.removeAll(keepingAtMost: Self.keptCapacity)
        return result
    }

    /// Whether it has memory that only long messages need.
    package var isGrown: Bool {
        // For the same reason as in `pendingCount`.
        mutating get { max(output.capacity, envelopes.capacity, scratch.capacity) > Self.usualCapacity }
    }

    /// The bytes of its buffers.
    package var capacity: Int { mutating get { output.capacity + envelopes.capacity + scratch.capacity } }

    /// Gives back the memory that only long messages need, but for what still waits to go out.
    package mutating func shrink() {
        scratch.removeAll(keepingAtMost: Self.usualCapacity)
        if output.count == 0 { output.removeAll(keepingAtMost: Self.usualCapacity) }
        if envelopes.count == 0 { envelopes.removeAll(keepingAtMost: Self.usualCapacity) }
    }

    private static func append(
        _ header: FrameHeader,
        _ answerMax: Int,
        to writer: inout ByteWriter,
        _ fill: (inout ByteWriter) -> Void
    ) {
        let start = writer.count
        header.append(to: &writer, bodyCount: 0)
        fill(&writer)
        end(header, at: start, answerMax, in: &writer)
    }

    private static func append(
        _ rows: RowsResult,
        _ header: FrameHeader,
        _ answerMax: Int,
        to writer: inout ByteWriter
    ) {
        let start = writer.count
        header.append(to: &writer, bodyCount: 0)
        rows.appendResult(to: &writer, version: header.version)
        end(header, at: start, answerMax, in: &writer)
    }

    /// Puts the length of its body into the frame that begins at `start` and has just ended.
    private static func end(
        _ header: FrameHeader,
        at start: Int,
        _ answerMax: Int,
        in writer: inout ByteWriter
    ) {
        let count = writer.count - start - FrameHeader.length
        if count > answerMax, header.isResponse {
            writer.truncate(to: start)
            return appendRefusal(of: header, answerMax, to: &writer)
        }
        invariant(count <= Int(Int32.max), "a frame's body is over 2 GiB")
        writer.putBigEndian(Int32(count), at: start + 5)
    }

    /// Appends what is sent in the place of an answer that is too long.
    private static func appendRefusal(of header: FrameHeader, _ answerMax: Int, to writer: inout ByteWriter) {
        let error = Response.error(.tooLongAnswer(max: answerMax))
        let own = FrameHeader(version: header.version, isResponse: true, stream: header.stream, opcode: error.opcode)
        append(own, .max, to: &writer) { error.append(to: &$0, version: own.version) }
    }

    private mutating func addCompressed(
        _ header: FrameHeader,
        _ fill: (inout ByteWriter) -> Void
    ) {
        scratch.removeAll()
        fill(&scratch)
        if scratch.count > answerMax, header.isResponse {
            return Self.appendRefusal(of: header, answerMax, to: &output)
        }
        var header = header
        let start = output.count
        header.flags.insert(.compressed)
        header.append(to: &output, bodyCount: 0)
        let body = output.count
        if scratch.count >= Self.compressionThreshold {
            if codec == .lz4 { output.appendBigEndian(UInt32(truncatingIfNeeded: scratch.count)) }
            codec.compress(scratch.view, into: &output)
        }
        if output.count == body || output.count - body >= scratch.count {
            output.truncate(to: start)
            header.flags.remove(.compressed)
            header.append(to: &output, bodyCount: 0)
            output.append(scratch.view)
        }
        output.putBigEndian(Int32(output.count - body), at: start + 5)
        scratch.removeAll(keepingAtMost: Self.keptCapacity)
    }

    /// The envelope at `start` made the run too long for one segment.
    private mutating func spill(from start: Int) {
        if start > 0 { seal(envelopes.view.prefix(start), isSelfContained: true) }
        let rest = envelopes.view.dropFirst(start)
        guard rest.count > Segment.payloadMax else {
            envelopes.removeFirst(start)
            return
        }
        reserveSegments(for: rest.count)
        sealParts(of: rest)
        envelopes.removeAll(keepingAtMost: Self.keptCapacity)
    }

    /// Makes room for all segments at once, since growing would copy them.
    private mutating func reserveSegments(for count: Int) { output.reserve(count + (count / Segment.payloadMax + 2) * 16) }

    /// Seals a part of one envelope in as many segments as it takes.
    private mutating func sealParts(of rest: ByteView) {
        var offset = 0
        while offset < rest.count {
            let end = min(offset + Segment.payloadMax, rest.count)
            seal(rest[offset..<end], isSelfContained: false)
            offset = end
        }
    }

    private mutating func seal(_ payload: ByteView, isSelfContained: Bool) {
        Segment.append(
            payload: payload,
            isSelfContained: isSelfContained,
            codec: codec,
            scratch: &scratch,
            to: &output
        )
    }
}
