// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
import Glibc

/// An open file that another process can read.
///
/// DuckDB gets its descriptor's path and never its name, which it could take for a pattern or a URL.
package final class OpenFile {
    let descriptor: Int32

    package var path: String { "/proc/\(getpid())/fd/\(descriptor)" }

    static var temporaryFolder: String { getenv("TMPDIR").map { String(cString: $0) } ?? "/tmp" }

    package init(path: String) throws(ParquetError) {
        descriptor = open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { throw .system("cannot open it") }
    }

    /// Creates a temporary file without a name, so that no crash leaves it behind.
    package init() throws(ParquetError) {
        let folder = Self.temporaryFolder
        var template = Array((folder + "/tholos-parquet-" + String(repeating: "X", count: 6)).utf8CString)
        descriptor = mkstemp(&template)
        guard descriptor >= 0 else { throw .system("cannot create a temporary file in \(folder) (TMPDIR)") }
        unlink(template)
        _ = fcntl(descriptor, F_SETFD, FD_CLOEXEC)
    }

    deinit { close(descriptor) }

    package func append(_ bytes: [UInt8]) throws(ParquetError) {
        if let reason = StandardOutput.write(bytes, to: descriptor) { throw .failure("cannot write a file in TMPDIR: \(reason)") }
    }

    package func removeAll() throws(ParquetError) {
        guard ftruncate(descriptor, 0) == 0, lseek(descriptor, 0, SEEK_SET) == 0 else {
            throw .system("cannot empty a file in TMPDIR")
        }
    }

    package var size: Int { max(lseek(descriptor, 0, SEEK_END), 0) }

    /// Returns fewer bytes at the end of the file.
    package func read(_ range: Range<Int>) throws(ParquetError) -> [UInt8] {
        var count = 0
        let bytes = [UInt8](unsafeUninitializedCapacity: range.count) { buffer, filled in
            count = pread(descriptor, buffer.baseAddress, range.count, range.lowerBound)
            filled = max(count, 0)
        }
        guard count >= 0 else { throw .system("cannot read it") }
        return bytes
    }
}
