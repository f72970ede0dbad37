// SPDX-License-Identifier: Apache-2.0

internal import Bytes

extension FileSystem {
    /// Makes a hard link, or a copy where the file system has none or `to` is on another one.
    ///
    /// The file must not change. A copy is synced before it gets its name, which is durable only after `syncDirectory`.
    package func linkOrCopy(_ from: String, to: String) throws(FileError) {
        do throws(FileError) {
            return try link(from, to: to)
        } catch {
            guard error.reason.rulesOutLinks else { throw error }
        }
        guard try kind(to) == nil else { throw FileError(operation: .link, path: to, reason: .exists) }
        let temporary: String = to + ".tmp"
        do throws(FileError) {
            try copy(from, to: temporary)
            try rename(temporary, to: to)
        } catch {
            try? remove(temporary)
            throw error
        }
    }

    private func copy(_ from: String, to: String) throws(FileError) {
        let source: any ReadableFile = try open(from)
        let target: any AppendableFile = try create(to)
        defer { target.close() }
        var buffer: ByteWriter = ByteWriter()
        repeat {
            buffer.removeAll()
            try buffer.append(upTo: 1 << 20) { (chunk) throws(FileError) in try source.read(at: target.size, into: chunk) }
            try target.append(buffer.view)
        } while buffer.count > 0
        try target.sync()
    }
}

extension FileError.Reason {
    /// Whether `link` failed for a reason that would not stop a copy: EPERM, EXDEV, EMLINK, ENOSYS or EOPNOTSUPP.
    fileprivate var rulesOutLinks: Bool {
        if case .system(let code, _) = self, [18, 31, 38].contains(code) { return true }
        return self == .accessDenied || isUnsupported
    }
}
