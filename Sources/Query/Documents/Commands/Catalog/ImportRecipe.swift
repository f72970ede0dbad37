// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Model

/// The text in which `tholos import` records how it read a collection's first files.
///
/// It is not among the collection's options, because `create` compares those and a dump takes them to MongoDB.
enum ImportRecipe {
    static let fieldName: String = "importRecipe"
    private static let key: String = "tholos.import.recipe"
    private static let sizeMax: Int = 16 << 10

    static func text(of table: TableSchema) -> String? {
        guard let digits = table.options.extensions[key], let bytes = try? CQLType.blob.parse(text: "0x" + digits) else {
            return nil
        }
        return String(decoding: bytes, as: UTF8.self)
    }

    /// The collection with the recipe that `create` or `collMod` gives it, if any.
    static func adding(_ arguments: Arguments, to table: TableSchema) throws(DocumentError) -> TableSchema {
        guard let text = try arguments.string(fieldName) else { return table }
        guard text.utf8.count <= sizeMax else {
            throw DocumentError(.badValue, "\(fieldName) has \(text.utf8.count) bytes; the limit is \(sizeMax)")
        }
        var options = table.options
        options.extensions[key] = Array(text.utf8).withView { TextDigits.hexadecimal($0.buffer) }
        return table.changing(options: options)
    }
}
