// SPDX-License-Identifier: Apache-2.0

/// A command as a client sent it.
package struct CommandRequest: Sendable {
    /// Its first field names the command, and `$db` the database.
    package var body: Document
    /// Arrays of documents that were sent beside the body, such as the `documents` of an insert.
    package var sequences: [(name: String, documents: [Document])]

    package init(body: Document, sequences: [(name: String, documents: [Document])] = []) {
        self.body = body
        self.sequences = sequences
    }
}
