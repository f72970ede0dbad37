// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
internal import Environment
internal import Node

extension AdminContext {
    /// What requests hold now, for `info` and the metrics.
    func requestMemory() async -> RequestMemoryFacts {
        let budget: MemoryBudget = node.memory
        let inFlight: (used: Int, limit: Int) = await clients.requestMemory()
        return RequestMemoryFacts(
            limit: budget.size,
            kinds: MemoryBudget.Kind.allCases.map { kind in
                let name: String = String(kind.name.map { $0 == " " ? "_" : $0 })
                return RequestMemoryFacts.Part(kind: name, used: budget.used(by: kind), limit: budget.limit(of: kind))
            },
            requestsInFlight: RequestMemoryFacts.Part(kind: "requests_in_flight", used: inFlight.used, limit: inFlight.limit)
        )
    }
}
