// SPDX-License-Identifier: Apache-2.0

import Cluster
import Model
import Testing

@Suite struct VoterScoresTests {
    private let millisecond: UInt64 = 1_000_000

    private func id(_ number: Int) -> NodeID { MetadataFixture.id(number) }

    private func voters(
        _ scores: VoterScores = VoterScores(),
        of groups: [[Int]] = [[1, 2, 3]],
        local: Int = 1,
        distant: [Int] = [],
        suspect: [Int] = [],
        down: [Int] = [],
        at now: UInt64 = 0
    ) -> [Int]? {
        let numbers: [Int] = Set(groups.joined()).subtracting(down).sorted()
        let candidates: [VoterScores.Candidate] = numbers.map {
            VoterScores.Candidate(id($0), isNear: !distant.contains($0), isSuspect: suspect.contains($0))
        }
        let ids: [[NodeID]] = groups.map { group in group.map { id($0) } }
        return scores.voters(of: ids, among: candidates, local: id(local), at: now)?.map { Int($0.uuid.low) }
    }

    @Test func aNodePrefersItselfAndThenTheNearNodesThatFollowIt() {
        #expect(voters(local: 1) == [1, 2])
        #expect(voters(local: 2) == [2, 3])
        #expect(voters(local: 3) == [1, 3])
        #expect(voters(distant: [2]) == [1, 3])
    }

    @Test func votersAreAMajorityOfEachGroup() {
        #expect(voters(of: [[1, 2, 3, 4]]) == [1, 2, 3])
        #expect(voters(of: [[1, 2, 3], [3, 4, 5]]) == [1, 2, 3, 4])
        #expect(voters(of: [[1, 2, 3], [3, 4, 5]], down: [3]) == [1, 2, 4, 5])
        #expect(voters(of: [[1, 2, 3], [3, 4, 5]], down: [4, 5]) == nil)
        #expect(voters(of: [[2, 3, 4]]) == [2, 3])
    }

    @Test func aSuspectVotesOnlyWhereNoOtherCan() {
        #expect(voters(distant: [3], suspect: [2]) == [1, 3])
        #expect(voters(suspect: [1]) == [2, 3])
        #expect(voters(suspect: [2], down: [3]) == [1, 2])
    }

    @Test func aMuchSlowerReplicaIsPassedOverUntilItsScoreIsOld() {
        func scores(withSecondAt milliseconds: UInt64) -> VoterScores {
            var scores: VoterScores = VoterScores()
            scores.note(milliseconds * millisecond, of: id(2), at: 0)
            scores.note(millisecond, of: id(3), at: 0)
            return scores
        }
        let (slower, slow): (VoterScores, VoterScores) = (scores(withSecondAt: 8), scores(withSecondAt: 50))
        #expect(voters(slower) == [1, 2])
        #expect(voters(slow) == [1, 3])
        #expect(voters(slow, at: 5_000_000_000) == [1, 2])
        #expect(slow.patience(with: id(2), isNear: true) > slower.patience(with: id(2), isNear: true))
    }

    @Test func aDemotionDoublesOnlyIfTheReplicaIsLateAgainSoon() {
        var scores: VoterScores = VoterScores()
        let demotions: [(start: UInt64, end: UInt64)] = [(0, 200), (200, 600), (600, 1400), (9000, 9200)]
        for (start, end) in demotions {
            let time: UInt64 = end * millisecond
            scores.demote(id(2), at: start * millisecond)
            scores.demote(id(2), at: time - 1)
            #expect(voters(scores, at: time - 1) == [1, 3])
            #expect(voters(scores, down: [3], at: time - 1) == [1, 2])
            #expect(voters(scores, at: time) == [1, 2])
        }
    }
}
