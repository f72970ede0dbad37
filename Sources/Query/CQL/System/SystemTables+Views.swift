// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage

/// What runs: the tables of `system_views`.
extension SystemTables {
    /// Appends the rows of the view `name` as they are at this moment.
    func appendView(_ name: String, to rows: inout VirtualRows) {
        switch name {
        case "sstable_tasks":
            let now = clock.monotonicNanoseconds()
            for task in tasks.all { rows.append(Self.row(of: task, now: now)) }
        case "write_admission":
            for admission in tasks.admissions { rows.append(Self.row(of: admission)) }
        case "settings":
            for setting in context.settings() {
                rows.append([
                    "name": ValueCoding.text(setting.name), "value": ValueCoding.text(setting.value),
                    "origin": ValueCoding.text(setting.origin), "is_mutable": ValueCoding.boolean(setting.isMutable),
                ])
            }
        default: break
        }
    }

    func appendLabels(_ kind: SchemaLabels.Kind, of schema: Schema, to rows: inout VirtualRows) {
        for whole in schema.keyspaces.values where !SchemaText.systemKeyspaces.contains(whole.name) {
            guard let keyspace = privileges.seen(of: whole) else { continue }
            var labels: [Label] = Label.all(of: keyspace) + keyspace.types.values.flatMap { Label.all(of: $0, in: keyspace) }
            for table in keyspace.tables.values where !table.isHiddenFromCQL {
                labels += Label.all(of: table)
                if table.options.comment.isEmpty { continue }
                labels.append(Label(kind: .comment, text: table.options.comment, keyspace: keyspace.name, table: table.name))
            }
            for label in labels where label.kind == kind {
                let texts: [String: String?] = [
                    "object_type": label.subjectWord == "TYPE" ? "UDT" : label.subjectWord, "keyspace_name": label.keyspace,
                    "table_name": label.table, "column_name": label.column, "udt_name": label.type, "field_name": label.field,
                    kind.rawValue: label.text,
                ]
                rows.append(texts.mapValues { ValueCoding.text($0 ?? "") })
            }
        }
    }

    /// The materialized views that are built on this node, or those that aren't.
    func appendViewBuilds(_ schema: Schema, areBuilt: Bool, to rows: inout VirtualRows) {
        for view in schema.tables where view.view != nil {
            let progress = viewProgress(view)
            guard progress.isBuilt == areBuilt else { continue }
            var row: VirtualRows.Row = [
                "keyspace_name": ValueCoding.text(view.keyspace),
                "view_name": ValueCoding.text(view.name),
            ]
            if areBuilt {
                row["status_replicated"] = ValueCoding.boolean(true)
            } else {
                row["start_token"] = ValueCoding.text(Model.Token.min.description)
                row["end_token"] = ValueCoding.text(Model.Token.max.description)
                row["keys_built"] = ValueCoding.int64(Int64(progress.rowCount))
                row["last_token"] = progress.lastToken.map { ValueCoding.text($0.description) }
            }
            rows.append(row)
        }
    }

    /// How far each node is with each materialized view, as far as it is known of others.
    func appendViewStatus(_ schema: Schema, to rows: inout VirtualRows) {
        let others = coordinator.map { coordinator in
            coordinator.view.nodes.filter { $0.id != coordinator.view.local && $0.state.ownsTokens }
        } ?? []
        for view in schema.tables where view.view != nil {
            rows.append(Self.row(of: view, isBuilt: viewProgress(view).isBuilt, on: context.hostID))
            for node in others {
                guard let isBuilt = coordinator?.peers.hasBuilt(view, on: node.id) else { continue }
                rows.append(Self.row(of: view, isBuilt: isBuilt, on: node.id.uuid))
            }
        }
    }

    private static func row(of view: TableSchema, isBuilt: Bool, on host: UUID) -> VirtualRows.Row {
        [
            "keyspace_name": ValueCoding.text(view.keyspace),
            "view_name": ValueCoding.text(view.name),
            "host_id": ValueCoding.uuid(host),
            "status": ValueCoding.text(isBuilt ? "SUCCESS" : "STARTED"),
        ]
    }

    private static func row(of task: BackgroundTask, now: UInt64) -> VirtualRows.Row {
        var row: VirtualRows.Row = [
            "keyspace_name": ValueCoding.text(task.keyspace),
            "table_name": ValueCoding.text(task.table),
            "task_id": ValueCoding.uuid(task.id),
            "completion_ratio": ValueCoding.double(task.ratio),
            "kind": ValueCoding.text(task.kind.rawValue),
            "progress": ValueCoding.int64(Int64(task.done)),
            "sstables": ValueCoding.int32(Int32(clamping: task.sstables)),
            "target_directory": ValueCoding.text(task.directory),
            "total": ValueCoding.int64(Int64(task.total)),
            "unit": ValueCoding.text("bytes"),
            "bytes_per_second": ValueCoding.int64(whole(task.rate(now: now))),
            "predicted_bytes": ValueCoding.int64(Int64(task.predictedSize)),
            "shard": ValueCoding.int32(Int32(clamping: task.shard)),
        ]
        if let seconds = task.secondsLeft(now: now) {
            row["seconds_left"] = ValueCoding.int64(whole(seconds))
        }
        return row
    }

    static func row(of compaction: FinishedCompaction) -> VirtualRows.Row {
        let merged = compaction.rowsMerged.sorted { $0.key < $1.key }
        let type = (key: ValueCoding.text("compaction_type"), value: ValueCoding.text(compaction.kind.rawValue))
        return [
            "id": ValueCoding.uuid(compaction.id),
            "keyspace_name": ValueCoding.text(compaction.keyspace),
            "columnfamily_name": ValueCoding.text(compaction.table),
            "compacted_at": ValueCoding.timestamp(milliseconds: compaction.finishedAt / 1000),
            "bytes_in": ValueCoding.int64(Int64(compaction.sizeBefore)),
            "bytes_out": ValueCoding.int64(Int64(compaction.sizeAfter)),
            "rows_merged": ValueCoding.map(
                merged.map { (key: ValueCoding.int32(Int32(clamping: $0.key)), value: ValueCoding.int64(Int64($0.value))) }
            ),
            "compaction_properties": ValueCoding.map([type]),
        ]
    }

    private static func row(of admission: WriteAdmission) -> VirtualRows.Row {
        [
            "shard": ValueCoding.int32(Int32(clamping: admission.shard)),
            "delay_micros": ValueCoding.int64(Int64(clamping: admission.delay / 1000)),
            "delayed_writes": ValueCoding.int64(Int64(admission.delayedWrites)),
            "disk_full": ValueCoding.boolean(admission.isDiskFull),
            "pressure": ValueCoding.double(admission.pressure),
            "reason": ValueCoding.text(admission.reason),
            "refused_writes": ValueCoding.int64(Int64(admission.refusedWrites)),
        ]
    }

    /// A number without its fraction, within the range of `bigint`.
    private static func whole(_ number: Double) -> Int64 { Int64(min(max(number, 0), 1e18)) }
}
