// SPDX-License-Identifier: Apache-2.0

/// A hash of the entries that a replica has of one token, within some bounds.
package struct TokenDigest: Hashable, Sendable {
    package let token: Token
    package var hash: UInt64

    package init(_ token: Token, hash: UInt64) {
        self.token = token
        self.hash = hash
    }
}
