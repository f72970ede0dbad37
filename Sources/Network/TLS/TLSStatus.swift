// SPDX-License-Identifier: Apache-2.0

/// The state of a node's certificates for one use: for clients, or for other nodes.
package struct TLSStatus: Sendable {
    /// Those in use.
    package let credentials: TLSCredentials
    /// Why the last look at the files could not load them.
    package let reloadFailure: TLSError?

    package init(_ credentials: TLSCredentials, reloadFailure: TLSError?) {
        self.credentials = credentials
        self.reloadFailure = reloadFailure
    }
}
