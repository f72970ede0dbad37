// SPDX-License-Identifier: Apache-2.0

internal import S3

/// Writes an object in S3, which appears only when it is finished.
final class ObjectUpload {
    private let connection: S3Connection
    private let key: String
    private var buffer: PartBuffer
    private var upload: S3Connection.Upload?

    /// Nil for a path that is not in S3.
    init?(_ path: String) throws(ExportError) {
        guard let (address, connection) = try Self.connect(path) else { return nil }
        guard !address.prefix.isEmpty, !path.hasSuffix("/") else {
            throw .usage("\(path) is a folder; name a file, or pass --parts")
        }
        self.connection = connection
        buffer = PartBuffer(for: connection)
        key = String(address.prefix.dropLast())
    }

    deinit { if let upload { try? connection.abort(upload) } }

    static func isInS3(_ path: String) -> Bool { path.lowercased().hasPrefix("s3://") }

    static func connect(_ path: String) throws(ExportError) -> (S3Address, S3Connection)? {
        do {
            return try S3Address(path).map { ($0, try S3Connection(bucket: $0.bucket)) }
        } catch {
            throw .usage("\(error)")
        }
    }

    func append(_ bytes: [UInt8]) throws(S3Error) {
        bytes.withUnsafeBufferPointer { buffer.append($0) }
        while let part = buffer.takePart() { try send(part) }
    }

    func finish() throws(S3Error) {
        if upload != nil, !buffer.rest.isEmpty { try send(buffer.rest) }
        _ = if let upload { try connection.complete(upload) } else { try connection.put(key, buffer.rest) }
        upload = nil
    }

    private func send(_ part: [UInt8]) throws(S3Error) {
        var current = if let upload { upload } else { try connection.beginUpload(key) }
        defer { upload = current }
        try connection.append(part, to: &current)
    }
}
