// SPDX-License-Identifier: Apache-2.0

/// Why a message cannot be read or written.
package enum HTTPError: Error, Equatable, CustomStringConvertible {
    /// The reason never quotes the input, so a reply can include it without escaping.
    case malformed(String)
    case headTooLarge(limit: Int)
    case chunkFramingTooLarge(limit: Int)
    /// A part of an outgoing head has a character that would change the message's structure.
    case unwritable(part: String)

    package var description: String {
        switch self {
        case .malformed(let reason): "malformed HTTP: \(reason)"
        case .headTooLarge(let limit): "the start line and headers are above the limit of \(limit) bytes"
        case .chunkFramingTooLarge(let limit): "a chunk header or the trailers are above the limit of \(limit) bytes"
        case .unwritable(let part): "\(part) is not valid in HTTP; remove line breaks and other separators from it"
        }
    }
}
