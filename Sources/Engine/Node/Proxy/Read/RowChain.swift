// SPDX-License-Identifier: Apache-2.0

package import Bytes
internal import Environment
package import Model
internal import Storage

/// A read of rows in which each row names the next, as a claim names its document.
package protocol RowChain: AnyObject, Sendable {
    /// The row to read now, by its whole key; nil at the end.
    var next: (table: TableSchema, key: [UInt8])? { get }

    /// Takes the merged fragment of `next`, on its shard, and moves on. Returns false to give up.
    func take(_ fragment: ByteView?) -> Bool
}

extension StorageProxy {
    /// Reads a chain in one trip from shard to shard, without copying its rows.
    ///
    /// The result is false if a row has replicas, is large or cannot be read. The caller then uses `read`, which also reports errors.
    package func follow(_ chain: any RowChain, resuming continuation: UnsafeContinuation<Bool, Never>) {
        guard readsLocally else { return continuation.resume(returning: false) }
        ChainTrip(chain, node, needsLoneNode: !readsOwnReplica, continuation).advance()
    }
}

private struct ChainTrip: Sendable {
    private let chain: any RowChain
    private let node: Node
    private let needsLoneNode: Bool
    private let continuation: UnsafeContinuation<Bool, Never>

    init(_ chain: any RowChain, _ node: Node, needsLoneNode: Bool, _ continuation: UnsafeContinuation<Bool, Never>) {
        self.chain = chain
        self.node = node
        self.needsLoneNode = needsLoneNode
        self.continuation = continuation
    }

    /// - Parameter current: the shard in whose turn the call is made, if that is known.
    func advance(on current: Shard? = nil) {
        guard let (table, key) = chain.next else { return continuation.resume(returning: true) }
        let shard = node.shard(ofKey: key)
        if shard === current || shard.executor.isCurrent {
            read(key, of: table, on: shard)
        } else if !shard.executor.runIfIdle({ read(key, of: table, on: shard) }) {
            shard.executor.execute { self.advance() }
        }
    }

    private func read(_ key: [UInt8], of table: TableSchema, on shard: Shard) {
        // The node may have been joined meanwhile.
        guard !needsLoneNode || node.proxy.isAlone else { return continuation.resume(returning: false) }
        // Only a read that must wait for the disk allocates closures.
        if let isTaken = shard.store.readAtOnce({ try passRow(key, of: table, on: shard) }) {
            return proceed(if: isTaken, on: shard)
        }
        shard.store.read { () throws(StorageError) -> Bool in
            try passRow(key, of: table, on: shard)
        } done: { result in
            proceed(if: (try? result.get()) == true, on: shard)
        }
    }

    /// Returns whether the chain has taken the row. If it throws, the chain is unchanged.
    private func passRow(_ key: [UInt8], of table: TableSchema, on shard: Shard) throws(StorageError) -> Bool {
        guard let store = shard.store.table(storageID: table.storageID) else { return false }
        let measured = shard.store.beginRead(of: store)
        do throws(StorageError) {
            let isTaken = try key.withView { (key) throws(StorageError) in
                let fragment = try store.get(key, partitionLength: Key.partitionLength(of: key), wanted: nil)
                return fragment?.count ?? 0 <= StorageProxy.smallRowSizeMax && chain.take(fragment)
            }
            shard.store.endRead(measured)
            return isTaken
        } catch {
            shard.store.repeatRead(of: store)
            throw error
        }
    }

    private func proceed(if isTaken: Bool, on shard: Shard) {
        if isTaken { advance(on: shard) } else { continuation.resume(returning: false) }
    }
}
