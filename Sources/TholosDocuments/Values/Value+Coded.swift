// SPDX-License-Identifier: Apache-2.0

package import BSON
internal import FoundationEssentials
internal import Model
internal import TholosClient

extension Value: ValueOrigin {
    package var typeName: String { type.name }
    package var sortKey: [UInt8] { OrderedKey.encode(self) }
}

/// Conversion between BSON and what `Codable` values are made of.
extension Value {
    init(encoding value: some Encodable) throws(TholosError) { try self.init(coded: CodedValue(encoding: value)) }

    init(coded: CodedValue) throws(TholosError) {
        if let original = coded.origin as? Value {
            self = original
            return
        }
        switch coded.shape {
        case .absent, .other: self = .null
        case .scalar(.int(let number)): self = coded.origin as? CQLType == .bigint ? .int64(number) : .integer(Int(number))
        case .scalar(let value): try self.init(scalar: value)
        case .number(let text):
            guard let number = Decimal128(text) else {
                throw TholosError(
                    .invalidArgument,
                    "a number in a document has at most 34 digits, got \(text); round it, or store it as a string"
                )
            }
            self = .decimal(number)
        case .list(let values): self = .array(try values.map { (value) throws(TholosError) in try Value(coded: value) })
        case .fields, .map:
            guard let fields = coded.fields else {
                throw TholosError(
                    .invalidArgument,
                    "dictionary keys in a document must be strings, integers or UUIDs, got \(coded.summary.prefix(200))"
                )
            }
            var present: [(String, Value)] = []
            for (name, value) in fields {
                if case .absent = value.shape { continue }
                present.append((name, try Value(coded: value)))
            }
            try self.init(fields: present)
        }
    }

    init(fields: [(String, Value)]) throws(TholosError) {
        if let (name, _) = fields.first(where: { $0.0.utf8.contains(0) }) {
            throw TholosError(.invalidArgument, "a field's name cannot contain NUL, got \(name.debugDescription)")
        }
        self = .document(Document(fields))
    }

    private init(scalar: TholosValue) throws(TholosError) {
        switch scalar {
        case .bool(let flag): self = .bool(flag)
        case .double(let number): self = .double(number)
        case .string(let text): self = .string(text)
        case .data(let data): self = .binary(subtype: 0, Array(data))
        case .uuid(let uuid): self = .binary(subtype: 4, withUnsafeBytes(of: uuid.uuid) { Array($0) })
        case .date(let date):
            guard let milliseconds = date.storedMilliseconds else {
                throw TholosError(.invalidArgument, "a date must fit 64 bits of milliseconds, got \(date.timeIntervalSince1970) s")
            }
            self = .date(milliseconds)
        default: self = .null
        }
    }

    var coded: CodedValue {
        let shape: CodedValue.Shape =
            switch self {
            case .null, .undefined: .scalar(.null)
            case .bool(let flag): .scalar(.bool(flag))
            case .int32(let number): .scalar(.int(Int64(number)))
            case .int64(let number): .scalar(.int(number))
            case .double(let number): .scalar(.double(number))
            case .decimal(let number): .number(number.description)
            case .string(let text): .scalar(.string(text))
            case .date(let milliseconds): .scalar(.date(.init(timeIntervalSince1970: Double(milliseconds) / 1000)))
            case .binary(0, let bytes), .illFormedString(let bytes): .scalar(.data(Data(bytes)))
            case .binary(4, let bytes) where bytes.count == 16:
                .scalar(.uuid(FoundationEssentials.UUID(uuid: bytes.withUnsafeBytes { $0.loadUnaligned(as: uuid_t.self) })))
            case .array(let values): .list(values.map(\.coded))
            case .document(let document): .fields(document.map { ($0.name, $0.value.coded) })
            default: .other
            }
        return CodedValue(shape, origin: self)
    }

    func decode<T: Decodable>(_ type: T.Type) throws(TholosError) -> T { try coded.decode(type, isCQL: false) }

    /// The document that it must be. `role` is for the error.
    func document(for role: String) throws(TholosError) -> Document {
        guard let asDocument else { throw TholosError(.invalidArgument, "\(role): expected a document, got \(type.name)") }
        return asDocument
    }
}
