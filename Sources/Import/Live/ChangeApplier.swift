// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import ToolSupport

/// Applies events by reading what they name from the source again.
///
/// That can be repeated after a crash, needs no order between the copy and the stream, and keeps documents equal byte for byte.
/// A read that meets a later collection of the same name does no harm: the drop or rename follows, and has it copied anew.
struct ChangeApplier {
    let source: LiveSource
    let migration: Migration
    let state: CopyState
    let catalog: CatalogMirror

    /// With more, the unique indexes are dropped until the copy has caught up.
    private static let blockedCountMax: Int = 2000

    func apply(_ events: [Document]) async throws {
        var changed: [CollectionName: [Value]] = state.entries.mapValues(\.blocked).filter { !$0.value.isEmpty }
        var deleted: [CollectionName: [Value]] = [:]
        var databases: Set<String> = []
        for event in events {
            let type: String = event["operationType"]?.asString ?? ""
            for name in [event["ns"], event["to"]].compactMap({ $0?.asDocument.map(CollectionName.init) })
            where migration.includes(name) {
                guard source.client.database ?? name.database == name.database else { continue }
                if let id = event["documentKey"]?.asDocument?["_id"] {
                    changed[name, default: []].append(id)
                    if type == "delete" { deleted[name, default: []].append(id) }
                    if catalog.listed[name] != nil { continue }
                }
                if type == "drop" || type == "rename" { state.reset(name) }
                databases.insert(name.database)
            }
        }
        if !databases.isEmpty {
            try await catalog.refresh(databases)
            try await catalog.apply()
        }
        for (name, ids) in changed {
            guard let definition = catalog.wanted[name], !definition.isView else { continue }
            // An `_id` that comes back may have another numeric type, which a replacement would not change.
            if !definition.isCapped { try await migration.writer(for: name).delete(deleted[name] ?? []) }
            let blocked: [Value] = try await refresh(ids, of: definition)
            state.entries[name]?.blocked = blocked
            if blocked.count > Self.blockedCountMax { try await catalog.postponeUniqueIndexes(of: name) }
        }
    }

    /// Returns the ids of the documents that a unique index keeps out, until a later event moves the other document's value.
    private func refresh(_ ids: [Value], of definition: CollectionDefinition) async throws -> [Value] {
        let writer: BatchWriter = migration.writer(for: definition.name)
        var positions: [[UInt8]: Int] = [:]
        var distinct: [Value] = []
        for id in ids where positions[id.key] == nil {
            positions[id.key] = distinct.count
            distinct.append(id)
        }
        var blocked: [Value] = []
        func write(_ documents: [Document]) async throws {
            let refused: [Document] = try await writer.replace(documents, isOrdered: definition.isCapped)
            // This frees the unique values of documents that swap them. An insert also takes field names that begin with $.
            try await writer.delete(refused.map(\.id))
            for refusal in try await writer.insert(refused) {
                guard refusal.failure.code == .duplicateKey else {
                    throw ImportError.failure(BatchWriter.describe(refusal, in: definition.name))
                }
                blocked.append(Document([("_id", refusal.document.id)]).id)
            }
        }
        // The documents of a capped collection are held until they can be written in the order of their events.
        let step: Int = definition.isCapped ? 64 : distinct.count
        for start in stride(from: 0, to: distinct.count, by: step) {
            var held: [Document] = []
            let gone: [Value] = try await source.client.lookUp(
                Array(distinct[start...].prefix(step)),
                in: definition.name,
                options: source.readOptions
            ) {
                if definition.isCapped { held += $0 } else { try await write($0) }
            }
            try await writer.delete(gone)
            try await write(held.sorted { positions[$0.id.key] ?? 0 < positions[$1.id.key] ?? 0 })
        }
        return blocked
    }
}
