// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Model

/// A run of keys of a `RangeTransfer`, which is gone through from its first key to its last.
struct TransferPiece: Sendable {
    /// Of the plan.
    let part: Int
    private(set) var bounds: KeyBounds
    /// Whether this node has the rows already, so that they are only compared.
    let isHere: Bool
    /// If set, its digests leave out the files that this repair has proven.
    var proof: UInt64?
    /// Whether only one stretch is read by rows, and the rest is compared by digests again.
    var returnsToDigests: Bool = false
    var tries: Int = 0
    /// How often it was halved since a replica needs a damaged file for some of it.
    var halvings: Int = 0
    /// Tokens of which other pieces have keys too, so that this one cannot note them as done.
    private var shared: [TokenRange] = []

    init(_ range: TokenRange, of part: Int, isHere: Bool, proof: UInt64? = nil) {
        self.part = part
        bounds = KeyBounds(range)
        self.isHere = isHere
        self.proof = proof
    }

    /// The tokens of its keys.
    var range: TokenRange {
        let first = Self.token(of: bounds.lower)
        guard !bounds.upper.isEmpty else { return TokenRange(first, .max) }
        let end = Self.token(of: bounds.upper)
        return TokenRange(first, bounds.upper.count > 8 ? end : Token(end.value - 1))
    }

    /// Those of some tokens that are done when this piece has passed them.
    func own(_ range: TokenRange) -> [TokenRange] { TokenRange.subtract([range], shared) }

    /// Its keys with some of its tokens.
    func limited(to tokens: TokenRange) -> TransferPiece {
        let (own, wanted) = (range, KeyBounds(tokens))
        var piece = self
        piece.bounds = KeyBounds(
            lower: tokens.first <= own.first ? bounds.lower : wanted.lower,
            upper: tokens.last >= own.last ? bounds.upper : wanted.upper
        )
        return piece
    }

    /// Both halves; none of a single token.
    var halves: [TransferPiece] {
        let (first, last) = (range.first, range.last)
        guard first < last else { return [] }
        let middle = Token(first.value + Int64(UInt64(bitPattern: last.value &- first.value) / 2))
        return [limited(to: TokenRange(first, middle)), limited(to: TokenRange(Token(middle.value + 1), last))]
    }

    /// What is left once all before `key` is done; nil if nothing is.
    func rest(from key: [UInt8]) -> TransferPiece? {
        guard !key.isEmpty, bounds.upper.isEmpty || key.lexicographicallyPrecedes(bounds.upper) else { return nil }
        var rest = self
        rest.bounds = KeyBounds(lower: key, upper: bounds.upper)
        rest.tries = 0
        return rest
    }

    /// Two pieces that can be worked on at the same time; the second is nil if `key` is its end.
    func split(at key: [UInt8]) -> (head: TransferPiece, rest: TransferPiece?) {
        guard var rest = rest(from: key) else { return (self, nil) }
        var head = self
        head.bounds = KeyBounds(lower: bounds.lower, upper: key)
        guard key.count > 8 else { return (head, rest) }
        let token = TokenRange(Self.token(of: key), Self.token(of: key))
        head.shared = TokenRange.union(shared, token)
        rest.shared = TokenRange.union(shared.common(with: [rest.range]), token)
        return (head, rest)
    }

    private static func token(of key: [UInt8]) -> Token { key.withView { Key.token(of: $0) } }
}
