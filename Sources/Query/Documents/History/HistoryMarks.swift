// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Model

/// Closed times of a database, each with the monotonic time since the one before.
///
/// They tell which time was the present one retention ago, across restarts and whatever the wall clock does.
/// Time in which no node ran does not count, and a restart loses the time since the last mark.
struct HistoryMarks {
    /// Into how many steps the retention is divided.
    static let count: UInt64 = 24

    /// The oldest first. `gap` is in nanoseconds.
    private var marks: [(time: Int64, gap: UInt64)]

    init(_ table: TableSchema) {
        marks = (CollectionTables.definition(of: table)["marks"]?.asArray ?? []).compactMap { mark in
            guard let time = mark.asDocument?["time"]?.asExactInt64, let gap = mark.asDocument?["gap"]?.asExactInt64 else {
                return nil
            }
            return (time, UInt64(clamping: gap))
        }
    }

    /// Adds a mark `gap` nanoseconds after the last, removes those that are `retention` old, and returns the latest of them.
    mutating func add(_ time: Int64, after gap: UInt64, retention: UInt64) -> Int64? {
        // The size limit can ask for a step each minute, and the schema should stay small.
        let replaced: UInt64 = marks.last.map { $0.gap < retention / Self.count } == true ? marks.removeLast().gap : 0
        marks.append((time, replaced + gap))
        var age: UInt64 = 0
        for index in marks.indices.reversed() {
            if age >= retention {
                defer { marks.removeFirst(index + 1) }
                return marks[index].time
            }
            age += marks[index].gap
        }
        return nil
    }

    /// The table of a history with these marks and a horizon.
    func stored(in table: TableSchema, horizon: Int64) -> TableSchema {
        var definition: DocumentBuilder = DocumentBuilder()
        for field in CollectionTables.definition(of: table) where !["horizon", "marks"].contains(field.name) {
            definition.append(field)
        }
        definition.append("horizon", .int64(horizon))
        definition.append(
            "marks",
            .array(marks.map { .document(["time": .int64($0.time), "gap": .int64(Int64(clamping: $0.gap))]) })
        )
        return table.changing(collection: definition.finish().array)
    }
}
