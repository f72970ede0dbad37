// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Model
package import Storage

/// Why a snapshot wasn't put back.
package enum RestoreError: Error, Sendable, CustomStringConvertible {
    /// Something stands against it; what, and what to do.
    case refused(String)
    /// It is of a materialized view: its name.
    case ofView(String)
    case snapshot(SnapshotError)
    case storage(StorageError)

    package var description: String {
        switch self {
        case .refused(let text): text
        case .ofView(let name):
            "\(name) is a materialized view, and would show rows that its table hasn't; create it again instead"
        case .snapshot(let error): error.description
        case .storage(let error): error.description
        }
    }
}

/// Snapshots put back: their SSTables become live again, beside those that the table has.
///
///     the table, made anew as it was if it was dropped ── second names for the files ── all live in one step
///
/// As with files of other nodes, deletions of the table are kept meanwhile: what they hide may be in files that are still to
/// come. Timestamps stay, so what was written later than the snapshot wins, and so do deletions that weren't purged before.
extension Node {
    /// Puts a snapshot back into its table; `done` is called with how many SSTables came. In a cluster each node does so for
    /// itself, with what it has and still owns.
    package func restore(
        _ snapshot: SnapshotFacts,
        done: @escaping @Sendable (Result<Int, RestoreError>) -> Void
    ) {
        environment.background.execute { [self] in
            let contents: SnapshotContents
            do throws(SnapshotError) {
                contents = try snapshots.contents(of: snapshot)
            } catch {
                return done(.failure(.snapshot(error)))
            }
            makeTable(of: contents) { [self] result in
                switch result {
                case .success(let table):
                    let goOn = { @Sendable [self] in putBack(contents, into: table, done: done) }
                    guard let member, table.purging.isByRepair else { return goOn() }
                    member.forgetProofs(of: table) { error in
                        if let error { return done(.failure(.storage(.file(error)))) }
                        goOn()
                    }
                case .failure(let error): done(.failure(error))
                }
            }
        }
    }

    /// Makes the table of a snapshot if there is none of its name, with the same ids of columns and indexes: the files go by
    /// them.
    private func makeTable(
        of contents: SnapshotContents,
        done: @escaping @Sendable (Result<TableSchema, RestoreError>) -> Void
    ) {
        // A collection may have been renamed since.
        let renamed = contents.table.collection == nil ? nil : schema.table(id: contents.table.id)
        let old = renamed.map { contents.table.changing(name: $0.name) } ?? contents.table
        let random = environment.random
        let name = "\(old.keyspace).\(old.name)"
        guard old.view == nil else { return done(.failure(.ofView(name))) }
        changeSchema({ (schema) throws(RestoreError) -> [SchemaEdit] in
            guard let keyspace = schema.keyspaces[old.keyspace] else {
                throw .refused("there is no keyspace \(old.keyspace) any more; create it and try again")
            }
            let types = try Node.types(of: old, in: keyspace)
            if let table = keyspace.tables[old.name] {
                guard table.id == old.id else {
                    throw .refused("\(name) is another table than the snapshot's; drop it, and it is made as it was")
                }
                guard keyspace.views(of: table).isEmpty else {
                    throw .refused("views of \(name) would lack what comes back; drop them, and create them again afterwards")
                }
                guard table.agrees(with: old) else {
                    throw .refused("\(name) has other columns or indexes than the snapshot; drop it, and it is made as it was")
                }
                // What is added later must not be taken for what the files have.
                let nextColumnID = max(table.nextColumnID, old.nextColumnID)
                let nextIndexID = max(table.nextIndexID, old.nextIndexID)
                if nextColumnID == table.nextColumnID, nextIndexID == table.nextIndexID { return [] }
                return [.putTable(table.changing(nextColumnID: nextColumnID, nextIndexID: nextIndexID))]
            }
            if let other = schema.table(id: old.id) {
                throw .refused("\(other.keyspace).\(other.name) has the table id of \(name), \(old.id); drop it")
            }
            try Node.requireFreeIndexNames(of: old, in: keyspace)
            let table = old.changing(storageID: UUID(random: random.next(), random.next())).replacing(types)
            let missing = types.filter { keyspace.types[$0.name] == nil }
            return missing.map { SchemaEdit.putType($0) } + [.putTable(table)]
        }, done: { result in
            switch result {
            case .success(let schema):
                guard let table = schema.table(old.keyspace, old.name) else {
                    return done(.failure(.refused("\(name) was dropped meanwhile")))
                }
                done(.success(table))
            case .failure(.refused(let error)): done(.failure(error))
            case .failure(.storage(let error)): done(.failure(.storage(error)))
            case .failure(.untimely(let text)), .failure(.cluster(let text)): done(.failure(.refused(text)))
            }
        })
    }

    /// The user-defined types of a snapshot's table as they are now, and as they were if they have been dropped.
    private static func types(of table: TableSchema, in keyspace: KeyspaceSchema) throws(RestoreError) -> [UserType] {
        var types: [UserType] = []
        for type in table.userTypes {
            guard let known = keyspace.types[type.name] else {
                types.append(types.reduce(type) { $0.replacing($1) })
                continue
            }
            guard known.agrees(with: type) else {
                throw .refused(
                    "the type \(type.keyspace).\(type.name) has other fields than that of \(table.keyspace).\(table.name) had;"
                        + " drop it, and it is made as it was"
                )
            }
            types.append(known)
        }
        return types
    }

    /// An index is dropped by its name alone, which has to be that of one.
    private static func requireFreeIndexNames(
        of table: TableSchema,
        in keyspace: KeyspaceSchema
    ) throws(RestoreError) {
        for index in table.indexes where index.definition == nil {
            guard let other = keyspace.tables.values.first(where: { $0.index(index.name) != nil }) else { continue }
            throw .refused(
                "\(table.keyspace).\(table.name) had an index \(index.name), which is the name of one of"
                    + " \(other.keyspace).\(other.name) by now; drop that, and create it again under another name"
            )
        }
    }

    private func putBack(
        _ contents: SnapshotContents,
        into table: TableSchema,
        done: @escaping @Sendable (Result<Int, RestoreError>) -> Void
    ) {
        onEachShard({ shard, finish in
            shard.store.awaitSSTables(of: table.storageID)
            finish(nil)
        }, done: { [self] _ in
            environment.background.execute { [self] in
                var received: [ReceivedSSTable] = []
                // The snapshots of other replicas may have later counts of this node.
                var eras = files.nextEra(of: table, in: [.all])
                var failure: StorageError?
                do throws(StorageError) {
                    received = try link(contents, into: table)
                    timestampBound.noteReturn(of: received.reduce(0) { max($0, $1.reader.statistics.maxTimestamp) })
                    try files.publish(received, of: table, beginning: eras)
                } catch {
                    // If it was the last step that failed, they may be live after a restart: then the files have to stay.
                    received = []
                    eras = CounterEras()
                    failure = error
                }
                onEachShard({ [received, eras] shard, finish in
                    shard.store.take(received, of: table, beginning: eras)
                    finish(nil)
                }, done: { [received, failure] _ in
                    if let failure { return done(.failure(.storage(failure))) }
                    done(.success(received.count))
                })
            }
        })
    }

    /// Gives the files of a snapshot names among the table's, for those tokens that this node gets the writes of.
    private func link(
        _ contents: SnapshotContents,
        into table: TableSchema
    ) throws(StorageError) -> [ReceivedSSTable] {
        let owned = coordinator?.view.rangesWritten(of: table.keyspace) ?? [.all]
        var received: [ReceivedSSTable] = []
        do throws(StorageError) {
            for (path, ranges) in contents.files {
                let wanted = ranges.common(with: owned)
                guard !wanted.isEmpty, let sstable = try files.link(path, into: table, for: wanted) else { continue }
                received.append(sstable)
            }
        } catch {
            files.discard(received)
            throw error
        }
        return received
    }
}

extension TableSchema {
    /// Whether no column or index has an id that another one had in `old`, the same table at another time. Where it was made
    /// anew from an older snapshot, or by its statement, ids may have been given again: also those of what had been dropped
    /// before `old`, of which files may still have values and postings.
    fileprivate func agrees(with old: TableSchema) -> Bool {
        // Who makes a table may give it the id of one that was dropped, and another key.
        let areSameKeys = [(partitionKey, old.partitionKey), (clustering, old.clustering)].allSatisfy { own, other in
            own.elementsEqual(other) {
                $0.type.description == $1.type.description && $0.isDescending == $1.isDescending
            }
        }
        // Columns of the key may have been renamed; none was ever added to it.
        let areSameColumns = (statics + regulars).allSatisfy { column in
            column.id >= old.nextColumnID
                || old.columns.contains {
                    $0.id == column.id && $0.name == column.name && $0.type.description == column.type.description
                }
        }
        let areSameIndexes = indexes.allSatisfy { index in
            index.id >= old.nextIndexID
                || old.indexes.contains {
                    $0.id == index.id && $0.column == index.column && $0.part == index.part && $0.options == index.options
                        && $0.definition == index.definition
                }
        }
        return areSameKeys && areSameColumns && areSameIndexes
    }
}
