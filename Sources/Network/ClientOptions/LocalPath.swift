// SPDX-License-Identifier: Apache-2.0

internal import Arguments

/// Keeps a URL from being taken for a relative path, which would put the data of `s3://bucket/x` into a local folder `s3:`.
package enum LocalPath {
    /// Why `text` cannot name a file or folder; nil if it can.
    package static func problem(with text: String) -> String? {
        let scheme: Substring = text.prefix { $0.isASCII && ($0.isLetter || $0.isNumber || "+-.".contains($0)) }
        guard scheme.first?.isLetter == true, text.utf8.dropFirst(scheme.count).starts(with: "://".utf8) else { return nil }
        return "\(scheme):// URLs are not supported; name a local file or folder"
    }

    /// The `transform` of an argument that names a file or folder.
    @Sendable package static func parse(_ text: String) throws -> String {
        if let problem = problem(with: text) { throw ValidationError(problem) }
        return text
    }
}
