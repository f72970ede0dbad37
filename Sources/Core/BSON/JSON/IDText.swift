// SPDX-License-Identifier: Apache-2.0

/// The text form of an `_id` for CQL and `tholos sstable`: Extended JSON, in which a string needs no quotes.
///
/// A string keeps its quotes where it would otherwise be read as JSON, so `parse` reverses `text`.
package enum IDText {
    package static func text(_ id: Value) -> String {
        if case .string(let text) = id, (try? parse(text)) == id { return text }
        // Relaxed JSON prints a large double in its shortest form, which may be another integer.
        let relaxed = ExtendedJSON.text(id)
        return (try? parse(relaxed))?.compare(id) == 0 ? relaxed : ExtendedJSON.text(id, .canonical)
    }

    /// - Throws: if the text starts like a JSON object, array or string and is not one.
    package static func parse(_ text: String) throws(DocumentError) -> Value {
        do throws(DocumentError) {
            return try ExtendedJSON.parse(text)
        } catch {
            if text.utf8.first.map("{[\"".utf8.contains) == true { throw error }
            return .string(text)
        }
    }
}
