// SPDX-License-Identifier: Apache-2.0

internal import BSON
import ShellLanguage

/// The text in which values pass between the shell and the JavaScript engine.
///
/// It is canonical Extended JSON, except for `["array", value, …]` and `["document", name, value, …]`. Thus fields keep their
/// order, and a field such as `$regex` is never taken for a type.
enum ScriptMessage {
    static func text(_ message: Document) -> String { ExtendedJSON.text(flattened(.document(message)), .canonical) }

    static func parse(_ text: String) throws(ShellError) -> Document {
        let value: Value
        do { value = try json(text) } catch {
            // The user never sees this text, so a position in it would not help.
            throw .usage(error.message.replacing(#/^invalid JSON at byte \d+/#, with: "a value has no BSON form"))
        }
        return try restored(value).asDocument ?? Document()
    }

    static func json(_ text: String) throws(ShellError) -> Value {
        do { return try ExtendedJSON.parse(text) } catch { throw .usage(error.message) }
    }

    private static func flattened(_ value: Value) -> Value {
        switch value {
        case .array(let values): .array([Value.string("array")] + values.map(flattened))
        case .document(let fields):
            .array(
                [Value.string("document")] + fields.flatMap { field -> [Value] in [.string(field.name), flattened(field.value)] }
            )
        default: value
        }
    }

    private static func restored(_ value: Value) throws(ShellError) -> Value {
        guard var rest = value.asArray?[...] else { return value }
        guard rest.popFirst()?.asString == "document" else { return .array(try rest.map(restored)) }
        var builder: DocumentBuilder = DocumentBuilder()
        while let name = rest.popFirst()?.asString, let member = rest.popFirst() {
            guard !name.utf8.contains(0) else { throw .usage("a field name cannot contain NUL") }
            builder.append(name, try restored(member))
        }
        return .document(builder.finish())
    }
}
