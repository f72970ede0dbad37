// SPDX-License-Identifier: Apache-2.0

import Environment
import Model
import Testing

@Suite struct TokenSetTests {
    /// Some tokens at both ends of the ring.
    private static let tokens = (0..<20).map { Token(.min + $0) } + (0..<20).reversed().map { Token(.max - $0) }

    private func ranges(_ random: inout SplitMix64) -> [TokenRange] {
        (0..<Int.random(in: 0...6, using: &random)).map { _ in
            let first = Int.random(in: Self.tokens.indices, using: &random)
            return TokenRange(Self.tokens[first], Self.tokens[min(first + Int.random(in: 0...5, using: &random), 39)])
        }
    }

    private func members(_ ranges: [TokenRange]) -> Set<Token> {
        Set(Self.tokens.filter { token in ranges.contains { $0.contains(token) } })
    }

    @Test func listsOfRangesBehaveAsSets() {
        var random = SplitMix64(seed: 1)
        for _ in 0..<500 {
            let (one, other) = (ranges(&random), ranges(&random))
            let (a, b) = (TokenRange.joined(one), TokenRange.joined(other))
            #expect(members(a) == members(one))
            #expect(zip(a, a.dropFirst()).allSatisfy { $0.last.value + 1 < $1.first.value })
            #expect(members(a.common(with: b)) == members(a).intersection(members(b)))
            #expect(members(TokenRange.subtract(a, other)) == members(a).subtracting(members(b)))
            #expect(Set(Self.tokens.filter { a.holds($0) }) == members(a))
            var (united, rest) = (a, a)
            for range in other {
                united.unite(range)
                rest.subtract(range)
            }
            #expect(united == TokenRange.joined(one + other))
            #expect(rest == TokenRange.subtract(a, other))
        }
    }

    @Test(arguments: [ShardMap(count: 1, ignoredBits: 3), ShardMap(count: 3), ShardMap(count: 7, ignoredBits: 5)])
    func aRuleFindsTheRangesThatItLists(map: ShardMap) {
        var random = SplitMix64(seed: 2)
        for shard in 0..<map.count {
            let ranges = map.ranges(of: shard)
            for token in Self.tokens + ranges.flatMap({ [$0.first, $0.last] }) + (0..<50).map({ _ in Token(biased: random.next()) })
            {
                #expect(map.range(of: shard, reaching: token) == ranges.first { $0.last >= token })
                let below = ranges.common(with: [TokenRange(.min, token)]).reduce(0) {
                    $0 + Double($1.last.biased - $1.first.biased)
                }
                #expect(abs(map.shares(of: [TokenRange(.min, token)])[shard] - below * 0x1p-64) < 1e-9)
            }
        }
    }
}
