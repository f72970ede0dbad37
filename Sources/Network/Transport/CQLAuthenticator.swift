// SPDX-License-Identifier: Apache-2.0

package import Access
package import CQLProtocol

/// Decides who may use a CQL connection.
///
/// Called on the connections' event loops, so no method may block.
package protocol CQLAuthenticator: Sendable {
    /// The class name that AUTHENTICATE announces; drivers choose their mechanism by it.
    var className: String { get }

    /// Checks the token of an AUTH_RESPONSE.
    ///
    /// `done` is called once, on any thread.
    func logIn(token: [UInt8], client: String, _ done: @escaping @Sendable (Result<Principal, CQLError>) -> Void)

    /// Whether an earlier login still counts.
    func isLoggedIn(_ principal: Principal) -> Bool

    /// A client has sent a request without a login.
    func noteRefusal(of opcode: Opcode, client: String)
}
