// SPDX-License-Identifier: Apache-2.0

import Cluster
import Model
import Testing

@Suite struct TransferSourcesTests {
    /// Tries every set of dead nodes against every set that can have acknowledged a write.
    @Test(arguments: [[3, 2], [1, 1], [2, 2], [1, 3], [2, 2, 1], [1, 1, 1], [3, 3]])
    func whatIsReadHasEveryWriteForWhichTheNewNodeCounts(counts: [Int]) {
        let centers = counts.enumerated().flatMap { Array(repeating: "dc\($0.offset)", count: $0.element) }
        let factors = ReplicationFactors(byDataCenter: counts.enumerated().map { ("dc\($0.offset)", $0.element) })
        let sets = 0..<(1 << centers.count)
        let isLocalQuorum = { (set: Int) in (set & ((1 << counts[0]) - 1)).nonzeroBitCount > counts[0] / 2 }
        let acknowledging = sets.filter { $0.nonzeroBitCount > centers.count / 2 || isLocalQuorum($0) }
        for live in sets {
            let owners = centers.indices.map {
                Replica(MetadataFixture.id($0), dataCenter: centers[$0], isAlive: live >> $0 & 1 == 1)
            }
            let dead = owners.filter { !$0.isAlive }.map(\.id)
            let isSafe = acknowledging.allSatisfy { $0 & live != 0 }
            switch TransferSources(of: owners, lost: [], factors, dataCenter: "dc0") {
            case .eachQuorum: #expect(isSafe)
            case .allBut(let omitted): #expect(isSafe && omitted == dead)
            case .blocked(let awaited):
                #expect(!(isSafe && isLocalQuorum(live)) && !awaited.isEmpty && awaited.allSatisfy(dead.contains))
            }
        }
    }
}
