// SPDX-License-Identifier: Apache-2.0

internal import Model
internal import TextFormat

/// Names of columns, made from those of a file's fields.
enum FieldName {
    /// A name that needs no quotes, made from a field's name: "Dep-Time" becomes `dep_time`.
    ///
    /// Nil if the name could not be recognised in it: it has letters or digits beyond ASCII, or none at all.
    static func plain(_ name: String) -> String? {
        guard !name.isEmpty else { return "field" }
        guard !name.contains(where: { !$0.isASCII && ($0.isLetter || $0.isNumber) }) else { return nil }
        var bytes: [UInt8] = []
        for byte in name.utf8 {
            switch byte {
            case UInt8(ascii: "A")...UInt8(ascii: "Z"): bytes.append(byte | 0x20)
            case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "0")...UInt8(ascii: "9"):
                bytes.append(byte)
            default:
                if let last = bytes.last, last != UInt8(ascii: "_") { bytes.append(0x5F) }
            }
        }
        while bytes.last == UInt8(ascii: "_") { bytes.removeLast() }
        let plain = String(decoding: bytes, as: UTF8.self)
        if plain.isEmpty { return nil }
        return CQLIdentifier.isPlain(plain) ? plain : "c_" + plain
    }

    /// The column for each field: as `--map` says, or its plain name, or its own where the plain one is missing or shared.
    static func columns(for fields: [String], renames: [String: String]) -> [String] {
        let wanted = fields.map { renames[$0].map(chosen) ?? plain($0) }
        var counts: [String?: Int] = [:]
        for name in wanted { counts[name, default: 0] += 1 }
        return zip(fields, wanted).map { field, name in
            guard let name, renames[field] != nil || counts[name] == 1 || field.isEmpty else { return unquoted(field) }
            return name
        }
    }

    /// A column's name as an argument gives it: in CQL, an ASCII word without quotes is lowercase.
    private static func chosen(_ name: String) -> String { CQLIdentifier.isPlain(name.lowercased()) ? name.lowercased() : unquoted(name) }

    /// The name without the double quotes that CQL and SELECT JSON put around it.
    static func unquoted(_ name: String) -> String {
        guard name.utf8.count > 2, name.utf8.first == 0x22, name.utf8.last == 0x22 else { return name }
        return String(decoding: name.utf8.dropFirst().dropLast(), as: UTF8.self).replacing("\"\"", with: "\"")
    }

    /// The name without its case and its choice of word separators. All else tells names apart.
    static func folded(_ name: String) -> String {
        name.lowercased().split { $0.isWhitespace || $0 == "-" || $0 == "_" || $0 == "." }.joined(separator: "_")
    }

    /// The first of many names, for a message.
    static func list(_ names: [String]) -> String {
        names.prefix(60).joined(separator: ", ") + (names.count > 60 ? " and \((names.count - 60).grouped) more" : "")
    }
}
