// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// The values of `$in` or `$all` in BSON's order, for binary searches.
struct SortedFields: Sendable {
    private(set) var fields: [Field]
    private let collator: (any Collator)?

    init(_ fields: [Field], collator: (any Collator)?) throws(DocumentError) {
        try allocate(2 * fields.count * MemoryLayout<Field>.stride)
        self.collator = collator
        self.fields = try withDocumentError {
            try fields.sorted { a, b in
                try charge(4)
                return try a.meteredOrder(against: b, collator: collator) < 0
            }
        }
    }

    /// The same without repeated values.
    func distinct() throws(DocumentError) -> SortedFields {
        var result: SortedFields = self
        result.fields = []
        for field in fields {
            try charge(4)
            if let last = result.fields.last, try field.meteredOrder(against: last, collator: collator) == 0 { continue }
            result.fields.append(field)
        }
        return result
    }

    func index(of field: Field) throws(DocumentError) -> Int? {
        if fields.count > 8 { try charge(4 * (Int.bitWidth - fields.count.leadingZeroBitCount)) }
        var (low, high): (Int, Int) = (0, fields.count)
        while low < high {
            let middle: Int = (low + high) / 2
            let order: Int = try field.meteredOrder(against: fields[middle], collator: collator)
            if order == 0 { return middle }
            if order < 0 { high = middle } else { low = middle + 1 }
        }
        return nil
    }
}
