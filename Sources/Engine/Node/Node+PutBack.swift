// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Environment
package import Model
package import Storage

/// Why a snapshot wasn't put back.
package struct RestoreError: Error, Sendable, CustomStringConvertible {
    /// What stands against it, and what to do.
    package let description: String

    package init(_ cause: some CustomStringConvertible) { description = cause.description }

    package static func ofView(_ name: String) -> Self { Self("\(name) is a materialized view; restore its base table instead") }

    /// A refusal that lists all problems found before anything was changed.
    package static func conflicts(_ texts: [String]) -> RestoreError {
        RestoreError("nothing was restored:" + Set(texts).sorted().map { "\n  \(TerminalText.escaped($0))" }.joined())
    }

    package static func cause(of error: SchemaChangeError<some Error>) -> RestoreError {
        switch error {
        case .refused(let error): RestoreError("\(error)")
        case .storage(let error): RestoreError(error)
        case .untimely(let text), .cluster(let text): RestoreError(text)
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
    /// Runs `body` on a thread of low priority that may wait for files.
    package func readingFiles<Value: Sendable>(_ body: @escaping @Sendable (any FileSystem) throws -> Value) async throws -> Value {
        try await completion { done in
            environment.computing.execute { [self] in done(Result { try body(environment.fileSystem) }) }
        }.get()
    }

    package func putBack(
        _ contents: SnapshotContents,
        into table: TableSchema,
        done: @escaping @Sendable (Result<Int, RestoreError>) -> Void
    ) {
        expectSSTables(of: table) { [self] in
            environment.reading.execute { [self] in
                let received = Result { () throws(StorageError) in try link(contents, into: table) }
                makeLive(received, of: table, as: .snapshot) { failure in
                    done(failure.map { .failure(RestoreError($0)) } ?? .success((try? received.get().count) ?? 0))
                }
            }
        }
    }

    /// Gives the files of a snapshot names among the table's, for those tokens that this node gets the writes of.
    private func link(_ contents: SnapshotContents, into table: TableSchema) throws(StorageError) -> [ReceivedSSTable] {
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
    package func agrees(with old: TableSchema) -> Bool {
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
                || old.droppedColumns.contains {
                    $0.id == column.id && $0.name == column.name && $0.type == column.type.withoutUserTypes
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
