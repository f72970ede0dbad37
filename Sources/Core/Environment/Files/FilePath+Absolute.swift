// SPDX-License-Identifier: Apache-2.0

#if canImport(Glibc)
    import Glibc
#endif

extension FilePath {
    /// A path that keeps its meaning when the process changes its working directory; nil if that directory is needed and unknown.
    package static func absolute(_ path: String) -> String? {
        guard path.utf8.first != UInt8(ascii: "/") else { return path }
        guard let directory = getcwd(nil, 0) else { return nil }
        defer { free(directory) }
        return String(validatingCString: directory).map { join($0, path) }
    }
}
