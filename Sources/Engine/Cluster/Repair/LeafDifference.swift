// SPDX-License-Identifier: Apache-2.0

package import Model

/// Finds the tokens of a leaf in which replicas differ.
package enum LeafDifference {
    /// The runs of tokens to compare further, in order; nil if that is the whole leaf.
    ///
    /// - Parameters:
    ///   - own: this node's digests, from the scan that gave the leaf's digest.
    ///   - verdicts: those of all other replicas.
    ///   - gapMax: differences that are at most this part of the ring apart are read together.
    package static func ranges(own: [TokenDigest], _ verdicts: [DigestAnswer.Verdict], gapMax: Double) -> [TokenRange]? {
        var tokens: Set<Token> = []
        for verdict in verdicts {
            switch verdict {
            case .equal: continue
            case .unknown: return nil
            case .differs(let other):
                let different = Set(own).symmetricDifference(other)
                // The short hashes of tokens have hidden what the leaf's long one shows.
                guard !different.isEmpty else { return nil }
                tokens.formUnion(different.map(\.token))
            }
        }
        var ranges: [TokenRange] = []
        for token in tokens.sorted() {
            if let last = ranges.last, TokenRange(last.last, token).fraction <= gapMax {
                ranges[ranges.count - 1] = TokenRange(last.first, token)
            } else {
                ranges.append(TokenRange(token, token))
            }
        }
        return ranges
    }
}
