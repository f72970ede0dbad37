// SPDX-License-Identifier: Apache-2.0

package import Bytes

extension CQLType {
    /// Why the bytes aren't a serialized value of the type, in words; nil if they are one.
    ///
    /// As in Cassandra, no bytes are valid except for `tinyint`, `smallint`, `date`, `time`,
    /// `duration`, lists, sets and maps. A `varint` or `decimal` is limited to `BigInteger.bytesMax`.
    package func validate(_ value: ByteView) -> String? {
        switch self {
        case .int, .float: value.count == 4 || value.isEmpty ? nil : wrongLength(value, "4")
        case .bigint, .counter, .timestamp, .double:
            value.count == 8 || value.isEmpty ? nil : wrongLength(value, "8")
        case .text: value.firstInvalidUTF8Index == nil ? nil : validateIllFormedText(value)
        case .ascii: validateASCII(value)
        case .blob: nil
        case .boolean: value.count <= 1 ? nil : wrongLength(value, "1")
        case .tinyint: value.count == 1 ? nil : wrongLength(value, "1")
        case .smallint: value.count == 2 ? nil : wrongLength(value, "2")
        case .date: value.count == 4 ? nil : wrongLength(value, "4")
        case .uuid: value.count == 16 || value.isEmpty ? nil : wrongLength(value, "16")
        case .inet:
            value.count == 4 || value.count == 16 || value.isEmpty
                ? nil : wrongLength(value, "4 or 16")
        case .time: validateTime(value)
        case .timeuuid: validateTimeUUID(value)
        case .duration: CQLDuration.validate(value)
        case .varint: validateNumber(value, bytesMin: 0)
        case .decimal: validateNumber(value, bytesMin: 4)
        case .list, .set, .map, .tuple, .userDefined, .vector: validateComposed(value)
        }
    }

    /// In the words that users know from Cassandra, where there are such.
    @inline(never)
    private func wrongLength(_ value: ByteView, _ expected: String) -> String {
        let count = value.count
        return switch self {
        case .int: "Expected 4 or 0 byte int (\(count))"
        case .bigint, .counter: "Expected 8 or 0 byte long (\(count))"
        case .float, .double: "Expected \(expected) or 0 byte value for a \(self) (\(count))"
        case .boolean: "Expected 1 or 0 byte value (\(count))"
        case .timestamp: "Expected 8 or 0 byte long for date (\(count))"
        case .date, .time: "Expected \(expected) byte long for \(self) (\(count))"
        case .uuid, .timeuuid: "UUID should be 16 or 0 bytes (\(count))"
        case .inet: "Expected 4 or 16 byte inetaddress (\(count))"
        default: "Expected \(expected) byte\(expected == "1" ? "" : "s") for a \(self) (\(count))"
        }
    }

    /// Beyond UTF-8, Cassandra takes encoded surrogates, Java's two bytes for NUL, and code points above U+10FFFF.
    @inline(never)
    private func validateIllFormedText(_ value: ByteView) -> String? {
        var rest = value
        while let index = rest.firstInvalidUTF8Index {
            rest = rest.dropFirst(index)
            let length = (~rest[0]).leadingZeroBitCount
            guard rest[0] == 0xC0 || rest[0] == 0xED || (0xF4...0xF7).contains(rest[0]), length <= rest.count,
                rest[1..<length].buffer.allSatisfy(UTF8.isContinuation), rest[0] != 0xC0 || rest[1] == 0x80
            else { return "String didn't validate. There is invalid UTF-8 at byte \(value.count - rest.count)" }
            rest = rest.dropFirst(length)
        }
        return nil
    }

    private func validateASCII(_ value: ByteView) -> String? {
        let index = value.firstNonASCIIIndex()
        return index == value.count ? nil : "Invalid byte for ascii: \(Int8(bitPattern: value[index]))"
    }

    private func validateTime(_ value: ByteView) -> String? {
        guard let nanoseconds = Int64(cql: value) else { return wrongLength(value, "8") }
        if nanoseconds >= 0, nanoseconds < TimeOfDay.nanosecondsPerDay { return nil }
        return "\(nanoseconds) is out of range for time"
            + " (0 to \(TimeOfDay.nanosecondsPerDay - 1) nanoseconds)"
    }

    private func validateTimeUUID(_ value: ByteView) -> String? {
        guard value.count == 16 else { return value.isEmpty ? nil : wrongLength(value, "16") }
        let version = value[6] >> 4
        return version == 1 ? nil : "Invalid UUID version \(version) for timeuuid"
    }

    private func validateNumber(_ value: ByteView, bytesMin: Int) -> String? {
        if value.count > BigInteger.bytesMax + bytesMin {
            return "\(self) of \(value.count) bytes is too large: at most"
                + " \(BigInteger.bytesMax + bytesMin) bytes (about \(BigInteger.digitsMax) digits)"
        }
        if value.count >= bytesMin || value.isEmpty { return nil }
        return "Expected 0 or at least \(bytesMin) bytes (\(value.count))"
    }

    // MARK: - Collections and tuples

    private func validateComposed(_ value: ByteView) -> String? {
        do throws(MalformedBytes) {
            switch self {
            case .list(let element, _), .set(let element, _):
                return try validateElements(ElementReader(collection: value), types: [element])
            case .map(let key, let mapped, _):
                return try validateElements(ElementReader(map: value), types: [key, mapped])
            case .tuple(let types): return try validateFields(value, types: types)
            case .userDefined(let type, _): return try validateFields(value, types: type.types)
            // Any bytes are floats.
            case .vector(.float, let dimension) where value.count == 4 * dimension: return nil
            case .vector(let element, let dimension): return validateVector(value, element, dimension)
            default: return nil
            }
        } catch {
            return "Not enough bytes to read a \(kindName): expected \(error.expected) at byte \(error.offset)"
        }
    }

    private func validateElements(
        _ elements: ElementReader,
        types: [CQLType]
    ) throws(MalformedBytes) -> String? {
        var elements = elements
        var index = 0
        while !elements.isAtEnd {
            guard let element = try elements.next() else {
                return "Null value read when not allowed (in \(self))"
            }
            if let reason = types[index % types.count].validate(element) {
                return "\(reason) (in \(self))"
            }
            index += 1
        }
        return elements.hasBytesLeft ? "Unexpected extraneous bytes after \(kindName) value" : nil
    }

    /// The word for collections of the kind; other types go by their own names.
    private var kindName: String {
        switch self {
        case .list: "list"
        case .set: "set"
        case .map: "map"
        default: description
        }
    }

    /// In Cassandra's words, and with the number of elements that there are.
    private func validateVector(_ value: ByteView, _ element: CQLType, _ dimension: Int) -> String? {
        if value.isEmpty { return "Invalid empty vector value" }
        var elements = ElementReader(vector: value, of: element, dimension: dimension)
        var count = 0
        while !elements.isAtEnd {
            guard let next = try? elements.next() else {
                return "Not enough bytes to read a \(self): there are \(count) elements"
            }
            if let reason = element.validate(next) { return "\(reason) (in element \(count) of \(self))" }
            count += 1
        }
        let extra = elements.bytesLeft
        if extra == 0 { return nil }
        while elements.hasBytesLeft, (try? elements.next()) != nil { count += 1 }
        return "Unexpected \(extra) extraneous bytes after \(self) value: there are \(count) elements"
    }

    private func validateFields(
        _ value: ByteView,
        types: [CQLType]
    ) throws(MalformedBytes) -> String? {
        var fields = ElementReader(tuple: value)
        for (index, type) in types.enumerated() {
            if fields.isAtEnd { return nil }
            guard let field = try fields.next() else { continue }
            if let reason = type.validate(field) {
                return "\(reason) (in field \(index) of \(self))"
            }
        }
        guard fields.hasBytesLeft else { return nil }
        let count = types.count
        if isUserDefined { return "Invalid remaining data after end of UDT value: \(self) has \(count) fields" }
        return "Expected \(count) value\(count == 1 ? "" : "s") for \(self) column, but got more"
    }
}
