// SPDX-License-Identifier: Apache-2.0

/// An error as MongoDB's clients get it.
package struct DocumentError: Error, Sendable, CustomStringConvertible {
    package let code: ErrorCode
    package let message: String
    /// Further fields of the reply, such as `keyPattern` and `keyValue`.
    package let details: Document

    package init(_ code: ErrorCode, _ message: String, details: Document = Document()) {
        self.code = code
        self.message = message
        self.details = details
    }

    package var description: String { "\(message) (code \(code.number))" }
}
