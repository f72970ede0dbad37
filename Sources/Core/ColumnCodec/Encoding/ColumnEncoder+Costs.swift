// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// What one column takes of a payload.
package struct ColumnCost: Sendable {
    package let owner: ColumnOwner
    /// The dotted path within a document; empty outside of one.
    package let path: String
    /// The name of its encoding; empty for `ColumnOwner.structure`.
    package let encoding: String
    /// Its strings count with their share of the packed text.
    package let size: Double
}

extension ColumnEncoder {
    /// The parts of the payload that was appended last, which has `payloadSize` bytes.
    package func costs(ofPayload payloadSize: Int) -> [ColumnCost] {
        let share: Double = Double(storedTextSize) / Double(max(text.count, 1))
        var parts: [ColumnCost] = []
        for index in 0..<splitter.recorder.fieldCount where splitter.recorder.fields.base[index].kind.hasColumn {
            let (field, cost) = (splitter.recorder.fields.base[index], costs.base[index])
            let encoding: String = field.kind.hasNumbers ? NumberEncoding(rawValue: cost.head & 7).map { "\($0)" } ?? "" : "strings"
            let size: Double = Double(cost.numbers) + share * Double(cost.text)
            parts.append(ColumnCost(owner: field.owner, path: path(of: field), encoding: encoding, size: size))
        }
        let rest: Double = parts.reduce(Double(payloadSize)) { $0 - $1.size }
        return parts + [ColumnCost(owner: .structure, path: "", encoding: "", size: rest)]
    }

    /// The literal of a document's child is a type, a name and a zero. That of a record key is shorter.
    private func path(of field: FieldRecorder.Field) -> String {
        guard field.parent < splitter.recorder.fieldCount else { return "" }
        let parent: FieldRecorder.Field = splitter.recorder.fields.base[Int(field.parent)]
        guard parent.kind == .beginDocument, field.literalSize >= 2 else { return path(of: parent) }
        let name = UnsafeBufferPointer(
            start: splitter.recorder.arena.base + Int(field.literalOffset) + 1,
            count: field.literalSize - 2
        )
        return [path(of: parent), String(decoding: name, as: UTF8.self)].filter { !$0.isEmpty }.joined(separator: ".")
    }
}
