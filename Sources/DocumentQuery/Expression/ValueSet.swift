// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// Values that are distinct in BSON's order, each numbered by its first appearance.
struct ValueSet {
    private let collator: (any Collator)?
    private var numbers: [[UInt8]: Int] = [:]
    /// Reused, so that looking up a value allocates nothing.
    private var key: [UInt8] = []
    private(set) var values: [Value] = []

    init(_ values: [Value] = [], collator: (any Collator)?) {
        self.collator = collator
        for value in values { insert(value) }
    }

    var sorted: [Value] { values.sorted { $0.compare($1, collator: collator) < 0 } }

    mutating func index(of value: Value) -> Int? {
        key.removeAll(keepingCapacity: true)
        OrderedKey.append(value, collator: collator, to: &key)
        return numbers[key]
    }

    mutating func contains(_ value: Value) -> Bool { index(of: value) != nil }

    @discardableResult
    mutating func insert(_ value: Value) -> (isNew: Bool, index: Int) {
        if let index = index(of: value) { return (false, index) }
        numbers[key.withUnsafeBufferPointer { Array($0) }] = values.count
        values.append(value)
        return (true, values.count - 1)
    }
}
