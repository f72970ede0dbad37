// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// The lines of `tholos export --follow`: change events, and copied documents in the same form.
struct FollowLines {
    /// The events that become lines.
    static let writeTypes: [Value] = ["insert", "update", "replace", "delete"]
    /// The fields of a line, in their order.
    private static let fields: [String] = [
        "operationType", "ns", "documentKey", "fullDocument", "expiry", "clusterTime", "lsid", "txnNumber", "_id",
    ]
    /// kcat 1.7 reads blocks of 1,024 bytes, sends nothing of an incomplete one, and skips empty lines.
    private static let kcatPadding: [UInt8] = Array(repeating: 0x0A, count: 1024)

    let namespace: Value
    let format: ExportStyle.Format
    let isForKcat: Bool
    /// The fields of `--columns`, and `_id`; empty for all.
    let paths: [String]

    var copyProjection: Value { .document(Document(paths.map { ($0, true) })) }

    /// It also keeps what tells whose event it is, and why a stream ends.
    var eventProjection: Value {
        let document: [String] = paths.isEmpty ? ["fullDocument"] : paths.map { "fullDocument.\($0)" }
        let kept: [String] = Self.fields.filter { $0 != "fullDocument" } + document + ["collectionUUID", "to"]
        return .document(Document(kept.map { ($0, true) }))
    }

    /// Follows the last line for now.
    var ending: [UInt8] { isForKcat ? Self.kcatPadding : [] }

    func append(copy document: Document, to bytes: inout [UInt8]) {
        let key: Value = ["_id": document["_id"] ?? .null]
        append(
            ["operationType": "copy", "ns": namespace, "documentKey": key, "fullDocument": .document(document)],
            key: key,
            to: &bytes
        )
    }

    func append(event: Document, to bytes: inout [UInt8]) {
        let fields: [(String, Value)] = Self.fields.compactMap { name in
            (event[name] ?? (name == "fullDocument" ? Value.null : nil)).map { (name, $0) }
        }
        append(.document(Document(fields)), key: event["documentKey"] ?? .null, to: &bytes)
    }

    private func append(_ line: Value, key: Value, to bytes: inout [UInt8]) {
        if isForKcat {
            CollectionExport.append(key, as: format, to: &bytes)
            bytes.append(0x09)
        }
        CollectionExport.append(line, as: format, to: &bytes)
        bytes.append(0x0A)
    }
}
