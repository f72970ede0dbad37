// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// Where the entries of a token begin in the mutation of a `ReplicaRead.Result`, and how much precedes them.
struct TokenMark: Sendable {
    let token: Token
    let offset: Int
    let entryCount: Int
    let rowCount: Int

    init(_ token: Token, _ writer: borrowing MutationWriter, rowCount: Int) {
        self.token = token
        offset = writer.bytes.count
        entryCount = writer.entryCount
        self.rowCount = rowCount
    }
}

extension [TokenMark] {
    /// Call it before each entry is added.
    @inline(__always)
    mutating func note(_ key: ByteView, _ writer: borrowing MutationWriter, rowCount: Int) {
        let token = Key.token(of: key)
        if last?.token != token { append(TokenMark(token, writer, rowCount: rowCount)) }
    }
}
