// SPDX-License-Identifier: Apache-2.0

internal import Bytes

// The elements of a vector follow each other: those of a type of fixed size bare, others behind their lengths as unsigned
// vints (Cassandra's `VectorType`).

extension CQLType {
    /// More elements than a value may have with those of the vectors inside of it: soon there would be more than there is memory.
    package static let valuesMax = 1 << 20

    /// A vector of elements, frozen as they always are; nil if it can't have so many.
    package init?(vectorOf element: CQLType, dimension: Int) {
        guard (1...CQLType.valuesMax).contains(dimension) else { return nil }
        self = .vector(element.frozen, dimension: dimension)
    }

    /// How many bytes each value has as a vector's element; nil if it has its length before it.
    ///
    /// As in Cassandra, `smallint`, `tinyint`, `date` and `time` have one, though they are all as long.
    package var widthInVector: Int? {
        switch self {
        case .boolean: 1
        case .int, .float: 4
        case .bigint, .double, .timestamp: 8
        case .uuid, .timeuuid: 16
        case .vector(let element, let dimension):
            // A type that was read from somewhere may be larger than any value.
            element.widthInVector.map { width in
                let (product, overflow) = width.multipliedReportingOverflow(by: dimension)
                return overflow ? Int.max : product
            }
        default: nil
        }
    }
}

extension ValueCoding {
    /// A vector of serialized elements of a type; nil if one has no bytes where that means none, or not as many as the type.
    package static func vector(_ elements: [[UInt8]], of type: CQLType) -> [UInt8]? {
        let width = type.widthInVector
        var writer = ByteWriter(capacity: elements.reduce(0) { $0 + $1.count + (width == nil ? 2 : 0) })
        for element in elements {
            guard !element.isEmpty || type.hasEmptyValue, element.count == width ?? element.count else { return nil }
            if width == nil { writer.appendUnsignedVInt(UInt64(element.count)) }
            writer.append(element)
        }
        return writer.array
    }
}
