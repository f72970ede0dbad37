// SPDX-License-Identifier: Apache-2.0

internal import S3

/// Writes an object in S3, which appears only when it is finished.
final class ObjectUpload {
    private let connection: S3Connection
    private let key: String
    private var buffer: [UInt8] = []
    private var upload: S3Connection.Upload?

    /// Nil for a path that is not in S3.
    init?(_ path: String) throws(ExportError) {
        guard let (address, connection) = try Self.connect(path) else { return nil }
        guard !address.prefix.isEmpty, !path.hasSuffix("/") else {
            throw .usage("\(path) is a folder; name a file, or pass --parts")
        }
        self.connection = connection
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
        buffer += bytes
        // An upload has at most 10,000 parts, so they grow.
        if buffer.count >= (8 << 20) * (1 + (upload?.tags.count ?? 0) / 500) { try sendPart() }
    }

    func finish() throws(S3Error) {
        if upload != nil, !buffer.isEmpty { try sendPart() }
        _ = if let upload { try connection.complete(upload) } else { try connection.put(key, buffer) }
        upload = nil
    }

    private func sendPart() throws(S3Error) {
        var current = if let upload { upload } else { try connection.beginUpload(key) }
        defer { upload = current }
        try connection.append(buffer, to: &current)
        buffer.removeAll(keepingCapacity: true)
    }
}
