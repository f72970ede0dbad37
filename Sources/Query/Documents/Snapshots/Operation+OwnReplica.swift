// SPDX-License-Identifier: Apache-2.0

internal import DocumentQuery
internal import Model
internal import Node

/// Reads of a snapshot that this node's replica can serve alone (docs/internals/records.md).
extension Operation {
    /// Nil if the read must ask a quorum, which also reports any error.
    ///
    /// - Parameter own: that of the snapshot, if it has one.
    @inline(__always)
    func reading<Output>(
        _ table: TableSchema,
        from own: OwnReplica?,
        _ body: (StorageProxy) async throws(ProxyError) -> Output
    ) async -> Output? {
        guard let own, own.has(table) else { return nil }
        let output: Output? = try? await reading { (proxy) throws(ProxyError) in
            var proxy: StorageProxy = proxy
            proxy.readsOwnReplica = true
            return try await body(proxy)
        }
        if output == nil { own.giveUp() }
        return own.isUsable ? output : nil
    }
}
