// SPDX-License-Identifier: Apache-2.0

/// Who sends a request, and from where.
///
/// A class, so that each request copies one reference. A connection makes a new one when it logs in.
package final class Caller: Sendable {
    /// The node itself, the embedded shell or the simulator.
    package static let unrestricted: Caller = Caller(.unrestricted)

    package let principal: Principal
    /// The client's address and port.
    package let client: String?

    package init(_ principal: Principal, client: String? = nil) {
        self.principal = principal
        self.client = client
    }
}
