// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// A value in Thrift's compact protocol, in which Parquet stores its footer and its page headers.
///
/// It needs no schema, so fields that Tholos does not know are written back as they were.
enum Thrift {
    case boolean(Bool)
    case integer(Int64, type: UInt8)
    /// A byte, double or UUID, or a boolean in a list.
    case fixed([UInt8], type: UInt8)
    case binary([UInt8])
    case list([Thrift], elementType: UInt8)
    /// A struct or union, by the ids of its fields.
    case record([Int16: Thrift])

    static let recordType: UInt8 = 12
    private static let depthMax: Int = 16

    subscript(id: Int16) -> Thrift? {
        get { if case .record(let fields) = self { fields[id] } else { nil } }
        set {
            guard case .record(var fields) = self else { return }
            fields[id] = newValue
            self = .record(fields)
        }
    }

    var number: Int? { if case .integer(let value, _) = self { Int(value) } else { nil } }
    var text: String? { if case .binary(let bytes) = self { String(decoding: bytes, as: UTF8.self) } else { nil } }
    var elements: [Thrift] { if case .list(let elements, _) = self { elements } else { [] } }

    /// Replaces the strings at a path of field ids. The path leads through all elements of a list.
    func replacing(at path: ArraySlice<Int16>, with replacements: [String: String]) -> Thrift {
        if case .list(let elements, let type) = self {
            return .list(elements.map { $0.replacing(at: path, with: replacements) }, elementType: type)
        }
        guard let id = path.first else { return text.flatMap { replacements[$0] }.map { .binary(Array($0.utf8)) } ?? self }
        var result = self
        result[id] = self[id]?.replacing(at: path.dropFirst(), with: replacements)
        return result
    }

    /// The record at the start of some bytes, and its size; nil if it is malformed or incomplete.
    static func record(startingWith bytes: [UInt8]) -> (value: Thrift, size: Int)? {
        try? bytes.withView { view in
            var reader = ByteReader(view)
            return (try read(from: &reader, type: recordType, depth: 0), reader.offset)
        }
    }

    private static func read(from reader: inout ByteReader, type: UInt8, depth: Int) throws(MalformedBytes) -> Thrift {
        guard depth <= depthMax else { throw MalformedBytes(offset: reader.offset, expected: "at most \(depthMax) levels") }
        switch type {
        case 1...3: return .fixed([try reader.readByte()], type: type)
        case 4...6: return .integer(try reader.readSignedVarint(), type: type)
        case 7, 13: return .fixed(try reader.readView(type == 7 ? 8 : 16).array, type: type)
        case 8: return .binary(try reader.readLengthPrefixed().array)
        case 9:
            let header = try reader.readByte()
            let count = header >> 4 == 15 ? try reader.readCount(max: reader.remaining) : Int(header >> 4)
            var elements: [Thrift] = []
            for _ in 0..<count { elements.append(try read(from: &reader, type: header & 15, depth: depth + 1)) }
            return .list(elements, elementType: header & 15)
        case recordType:
            var fields: [Int16: Thrift] = [:]
            var id: Int16 = 0
            while case let header = try reader.readByte(), header & 15 != 0 {
                id = header >> 4 == 0 ? Int16(truncatingIfNeeded: try reader.readSignedVarint()) : id &+ Int16(header >> 4)
                let type = header & 15
                fields[id] = type <= 2 ? .boolean(type == 1) : try read(from: &reader, type: type, depth: depth + 1)
            }
            return .record(fields)
        default: throw MalformedBytes(offset: reader.offset, expected: "a Thrift type that Parquet uses")
        }
    }

    func write(to output: inout ByteWriter) {
        switch self {
        // The header of its field holds it.
        case .boolean: break
        case .integer(let value, _): output.appendSignedVarint(value)
        case .fixed(let bytes, _): output.append(bytes)
        case .binary(let bytes):
            output.appendVarint(UInt64(bytes.count))
            output.append(bytes)
        case .list(let elements, let type):
            output.append(UInt8(min(elements.count, 15)) << 4 | type)
            if elements.count >= 15 { output.appendVarint(UInt64(elements.count)) }
            for element in elements { element.write(to: &output) }
        case .record(let fields):
            var last = 0
            for (id, value) in fields.sorted(by: { $0.key < $1.key }) {
                let step = Int(id) - last
                let isShort = (1...15).contains(step)
                output.append(isShort ? UInt8(step) << 4 | value.type : value.type)
                if !isShort { output.appendSignedVarint(Int64(id)) }
                value.write(to: &output)
                last = Int(id)
            }
            output.append(0 as UInt8)
        }
    }

    private var type: UInt8 {
        switch self {
        case .boolean(let value): value ? 1 : 2
        case .integer(_, let type), .fixed(_, let type): type
        case .binary: 8
        case .list: 9
        case .record: Self.recordType
        }
    }
}
