// SPDX-License-Identifier: Apache-2.0

/// Tells a client that reads slowly from one that has stopped to read.
struct ReaderWatch {
    /// How many bytes the connection was given for the client, those included that wait.
    var sentByteCount = 0
    private var takenByteCount = 0

    /// Whether more of them have left than when this was asked last.
    ///
    /// - Parameter unread: how many bytes wait.
    mutating func hasTakenMore(unread: Int) -> Bool {
        let before = takenByteCount
        takenByteCount = sentByteCount - unread
        return takenByteCount > before
    }
}
