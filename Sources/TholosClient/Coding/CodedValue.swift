// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials

/// A value on its way between a Swift type and CQL or BSON. Unlike a `TholosValue`, it keeps the order and the exact keys of a map.
package struct CodedValue: Sendable {
    package typealias Field = (name: String, value: CodedValue)

    package enum Shape: Sendable {
        /// An optional property that is nil: null in a row, and no field in a document.
        case absent
        /// Never an array or a dictionary.
        case scalar(TholosValue)
        /// A decimal number of any size.
        case number(String)
        case list([CodedValue])
        case fields([Field])
        case map([(key: CodedValue, value: CodedValue)])
        /// Only its origin describes it.
        case other
    }

    package let shape: Shape
    /// The CQL type or the BSON value that it was read from or stands for.
    package let origin: (any ValueOrigin)?

    package init(_ shape: Shape, origin: (any ValueOrigin)? = nil) {
        self.shape = shape
        self.origin = origin
    }

    package init(_ value: TholosValue) {
        switch value {
        case .array(let values): self.init(.list(values.map { CodedValue($0) }))
        case .dictionary(let entries): self.init(.map(entries.map { (CodedValue($0), CodedValue($1)) }))
        default: self.init(.scalar(value))
        }
    }

    package var tholosValue: TholosValue {
        switch shape {
        case .absent, .other: .null
        case .scalar(let value): value
        case .number(let text): .string(text)
        case .list(let values): .array(values.map(\.tholosValue))
        case .fields(let fields): .dictionary(.init(fields.map { (.string($0.name), $0.value.tholosValue) }) { $1 })
        case .map(let entries): .dictionary(.init(entries.map { ($0.key.tholosValue, $0.value.tholosValue) }) { $1 })
        }
    }

    package var scalar: TholosValue? { if case .scalar(let value) = shape { value } else { nil } }

    package var isNull: Bool {
        switch shape {
        case .absent, .scalar(.null): true
        default: false
        }
    }

    /// The entries of a map, or the fields under their names; nil for other shapes.
    package var entries: [(key: CodedValue, value: CodedValue)]? {
        switch shape {
        case .map(let entries): entries
        case .fields(let fields): fields.map { (CodedValue(.scalar(.string($0.name)), origin: FieldName()), $0.value) }
        default: nil
        }
    }

    /// The fields, or the entries of a map whose keys are all text, integers or UUIDs; nil for other shapes.
    package var fields: [Field]? {
        if case .fields(let fields) = shape { return fields }
        guard case .map(let entries) = shape else { return nil }
        let named: [Field] = entries.compactMap { entry in
            let key = entry.key.tholosValue
            return (key.string ?? key.uuid?.uuidString ?? key.int.map { String($0) }).map { ($0, entry.value) }
        }
        return named.count == entries.count ? named : nil
    }

    /// The key that `fields` has turned into this name, unless that was text.
    var parsedKey: CodedValue? {
        guard origin is FieldName, let name = scalar?.string else { return nil }
        return CodedValue(UUID(uuidString: name).map { .scalar(.uuid($0)) } ?? .number(name))
    }

    /// What an error calls it.
    package var summary: String {
        switch shape {
        case .scalar(.bool(let flag)): "\(flag)"
        case .scalar(.int(let number)): "\(number)"
        case .scalar(.double(let number)): "\(number)"
        case .scalar(.string(let text)): text.prefix(100).debugDescription
        case .scalar(.data(let data)): "\(data.count) bytes"
        case .scalar(.uuid(let uuid)): "the UUID \(uuid)"
        case .scalar(.date): "a Date"
        case .absent, .scalar: "nil"
        case .number(let text): text
        case .list(let values): "[\(Self.abridged(values.lazy.map(\.summary)))]"
        case .fields, .map: "{\(Self.abridged((entries ?? []).lazy.map { "\($0.key.summary): \($0.value.summary)" }))}"
        case .other: origin?.typeName ?? ""
        }
    }

    private static func abridged(_ parts: some Collection<String>) -> String {
        parts.prefix(5).joined(separator: ", ") + (parts.count > 5 ? ", and \(parts.count - 5) more" : "")
    }
}

/// What a stored value is in its own language.
package protocol ValueOrigin: Sendable {
    var typeName: String { get }
    /// Orders the values of the shape `other`.
    var sortKey: [UInt8] { get }
}

extension ValueOrigin {
    package var sortKey: [UInt8] { [] }
}

/// The origin of a dictionary's key that is stored as the name of a field.
private struct FieldName: ValueOrigin {
    var typeName: String { "field name" }
}

extension [String] {
    /// The position of a name, or else of one that differs only in case and underscores, as `userID` and `user_id` do.
    func firstIndex(resembling name: String) -> Int? {
        func folded(_ text: String) -> some Sequence<UInt8> {
            text.utf8.lazy.filter { $0 != UInt8(ascii: "_") }.map { (0x41...0x5A).contains($0) ? $0 | 0x20 : $0 }
        }
        return firstIndex(of: name) ?? firstIndex { folded($0).elementsEqual(folded(name)) }
    }
}
