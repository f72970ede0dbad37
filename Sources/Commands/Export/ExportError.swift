// SPDX-License-Identifier: Apache-2.0

/// Why an export did not start or did not finish.
package enum ExportError: Error, Equatable, CustomStringConvertible {
    /// The arguments do not fit each other or the database.
    case usage(String)
    case failure(String)
    case interrupted
    /// What `--follow` follows is gone, or so is the history that it needs. Another run would end in the same way.
    case ended(String)
    case closedPipe

    package var description: String {
        switch self {
        case .usage(let text), .failure(let text), .ended(let text): text
        case .interrupted: "interrupted"
        case .closedPipe: "the reader has closed the pipe"
        }
    }

    /// The same codes as those of `tholos import`.
    var exitCode: Int32 {
        switch self {
        case .usage: 2
        case .failure: 3
        case .ended: 4
        case .interrupted: 130
        case .closedPipe: 141
        }
    }
}
