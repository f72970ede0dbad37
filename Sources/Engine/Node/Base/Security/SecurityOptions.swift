// SPDX-License-Identifier: Apache-2.0

package import Environment

/// A node's settings for logins, permissions and the audit log.
///
/// The defaults are those of an embedded database: everything is off.
package struct SecurityOptions: Sendable {
    /// Whether clients must log in (`authenticator`).
    package var requiresLogin: Bool = false
    /// Whether a role may do only what it was granted (`authorizer`).
    package var checksPermissions: Bool = false
    /// Where passwords are hashed; nil for `Environment.background`.
    package var hashing: (any Executor)?
    /// Nil for no audit log.
    package var audit: AuditLog.Options?

    package init() {}
}
