// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// The masks of a table's columns: what roles without UNMASK see in place of their values.
package struct ColumnMasks: Hashable, Sendable {
    /// A masking function whose first argument is the column's value.
    package struct Call: Hashable, Sendable {
        package let function: String
        /// The other arguments, serialized; nil is null.
        package let arguments: [[UInt8]?]

        package init(function: String, arguments: [[UInt8]?]) {
            self.function = function
            self.arguments = arguments
        }
    }

    /// By column id; empty for a table without masks.
    package var byColumn: [UInt32: Call] = [:]
    /// The key that encrypts paging states, which contain row keys.
    ///
    /// It is part of the schema so that all nodes share it. No statement shows it.
    package var secret: [UInt8] = []

    package init() {}

    package var isEmpty: Bool { byColumn.isEmpty }

    /// The masks of these columns only.
    package func restricted(to columns: [ColumnSchema]) -> ColumnMasks {
        var kept: ColumnMasks = ColumnMasks()
        if isEmpty { return kept }
        for column in columns { kept.byColumn[column.id] = byColumn[column.id] }
        if !kept.isEmpty { kept.secret = secret }
        return kept
    }

    func encode(to writer: inout ByteWriter) {
        writer.append(lengthPrefixed: secret)
        writer.appendVarint(byColumn.count)
        for (column, call) in byColumn.sorted(by: { $0.key < $1.key }) {
            writer.appendVarint(UInt64(column))
            writer.append(text: call.function)
            writer.appendVarint(call.arguments.count)
            for argument in call.arguments {
                writer.append(argument == nil ? 0 : 1)
                if let argument { writer.append(lengthPrefixed: argument) }
            }
        }
    }

    init(from reader: inout ByteReader) throws(MalformedBytes) {
        secret = try reader.readLengthPrefixed().array
        for _ in 0..<(try reader.readCount(max: reader.remaining)) {
            let column: UInt32 = UInt32(try reader.readCount(max: Int(UInt32.max)))
            let function: String = try reader.readText()
            var arguments: [[UInt8]?] = []
            for _ in 0..<(try reader.readCount(max: reader.remaining)) {
                arguments.append(try reader.readByte() == 0 ? nil : try reader.readLengthPrefixed().array)
            }
            byColumn[column] = Call(function: function, arguments: arguments)
        }
    }
}
