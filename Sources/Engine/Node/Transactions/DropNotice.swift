// SPDX-License-Identifier: Apache-2.0

internal import Environment
package import Model

/// Says in a keyspace's `$locks` that `DROP KEYSPACE` waits for the groups whose homes are there (docs/internals/documents.md).
///
/// Without its home, a committed group looks aborted, and its parts in other keyspaces that still have their locks would be lost.
package enum DropNotice {
    /// The key in the `extensions` of the notice's wall time, in seconds.
    private static let key: String = "dropNotice"
    /// The seconds after which the notice of a node that has died no longer counts. A drop waits less long.
    private static let lifetime: Int64 = 60

    /// `$locks` with a notice from a wall time in seconds, or without one.
    package static func marking(_ locks: TableSchema, at time: Int64?) -> TableSchema {
        var options: TableOptions = locks.options
        options.extensions[key] = time.map { String($0) }
        return locks.changing(options: options)
    }

    fileprivate static func counts(in locks: TableSchema, at time: Int64) -> Bool {
        locks.options.extensions[key].flatMap { Int64($0) }.map { abs(time - $0) < lifetime } ?? false
    }
}

extension StorageProxy {
    func isAboutToBeDropped(_ keyspace: String) -> Bool {
        guard let locks = TrackedKeyspace(keyspace, in: node.schema)?.locks else { return false }
        return DropNotice.counts(in: locks, at: node.environment.clock.secondsSinceEpoch())
    }
}
