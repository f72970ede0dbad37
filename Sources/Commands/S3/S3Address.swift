// SPDX-License-Identifier: Apache-2.0

import AdminProtocol

/// `s3://bucket/prefix`.
///
/// As in the AWS CLI, the prefix is literal and not percent-encoded.
package struct S3Address: Equatable {
    private static let scheme: String = "s3://"
    /// A key has at most 1024 bytes, with the name of a file.
    private static let prefixSizeMax: Int = 800

    package let bucket: String
    /// Empty, or ends with a slash.
    package let prefix: String

    /// Nil if the text has no `s3://`.
    ///
    /// - Parameter allowsEmptyParts: whether two slashes may follow each other, as in keys that other programs have written.
    package init?(_ text: String, allowsEmptyParts: Bool = false) throws(AdminFailure) {
        guard text.lowercased().utf8.starts(with: Self.scheme.utf8) else { return nil }
        var parts: [String] = text.utf8.dropFirst(Self.scheme.count)
            .split(separator: UInt8(ascii: "/"), omittingEmptySubsequences: false).map { String(decoding: $0, as: UTF8.self) }
        bucket = parts.removeFirst()
        if parts.last == "" { parts.removeLast() }
        prefix = parts.map { $0 + "/" }.joined()
        guard (3...255).contains(bucket.count), bucket.utf8.allSatisfy(Self.isUnreserved) else {
            throw AdminFailure(
                .badRequest,
                "\"\(bucket)\" is not the name of a bucket; write s3://BUCKET/PREFIX, and name a server in AWS_ENDPOINT_URL"
            )
        }
        guard !parts.contains(where: [".", ".."].contains), allowsEmptyParts || !parts.contains(""),
            prefix.utf8.allSatisfy({ $0 >= 32 })
        else {
            throw AdminFailure(.badRequest, "the prefix of \(text) has an empty part, \".\", \"..\" or a control character")
        }
        guard prefix.utf8.count <= Self.prefixSizeMax else {
            throw AdminFailure(.badRequest, "the prefix has \(prefix.utf8.count) bytes; the limit is \(Self.prefixSizeMax)")
        }
    }

    /// The path and query of a request in the canonical form of Signature Version 4.
    ///
    /// libcurl 7.88 signs both as they are written: it does not encode, sort, or add `=` to a parameter without a value.
    static func target(key: String, query: [String: String]) -> String {
        let parameters: [String] = query.sorted { $0.key < $1.key }.map { "\($0.key)=\(encoded($0.value, keeping: nil))" }
        return "/" + encoded(key, keeping: UInt8(ascii: "/")) + (query.isEmpty ? "" : "?" + parameters.joined(separator: "&"))
    }

    static func isUnreserved(_ byte: UInt8) -> Bool {
        switch Unicode.Scalar(byte) {
        case "a"..."z", "A"..."Z", "0"..."9", "-", ".", "_", "~": true
        default: false
        }
    }

    private static func encoded(_ text: String, keeping kept: UInt8?) -> String {
        text.utf8.map { (byte: UInt8) -> String in
            if isUnreserved(byte) || byte == kept { return String(Unicode.Scalar(byte)) }
            return (byte < 16 ? "%0" : "%") + String(byte, radix: 16, uppercase: true)
        }.joined()
    }
}
