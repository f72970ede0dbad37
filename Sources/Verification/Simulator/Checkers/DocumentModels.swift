// SPDX-License-Identifier: Apache-2.0

/// A document with one value, under the commands that change one document atomically.
enum DocumentRegister: SequentialModel {
    enum Input: Hashable {
        case read
        case insert(Int64)
        /// `findAndModify` with an upsert; returns the value before.
        case swap(Int64)
        /// `findAndModify` with `$inc`; returns the value before.
        case increment
        /// `update` with the old value in its filter.
        case update(from: Int64, to: Int64)
        /// `findAndModify` with `remove`; returns the value before.
        case remove
    }

    enum Output: Hashable {
        /// Nil if there was no document.
        case value(Int64?)
        case isApplied(Bool)
    }

    static let initial: Int64? = nil

    static func step(_ state: Int64?, _ input: Input, _ output: Output?) -> Int64?? {
        let (expected, next): (Output, Int64?) =
            switch input {
            case .read: (.value(state), state)
            case .insert(let value): (.isApplied(state == nil), state ?? value)
            case .swap(let value): (.value(state), value)
            case .increment: (.value(state), state.map { $0 + 1 })
            case .update(let from, let to): (.isApplied(state == from), state == from ? to : state)
            case .remove: (.value(state), nil)
            }
        return output == nil || output == expected ? .some(next) : nil
    }
}

/// One value of a unique index, which at most one of several documents has.
///
/// The state is the number of that document.
enum UniqueValue: SequentialModel {
    enum Input: Hashable {
        /// Gives a document the value; false is a duplicate key error.
        case take(Int)
        /// Deletes a document or gives it another value; always true.
        case release(Int)
        /// Whether a document has the value.
        case has(Int)
    }

    static let initial: Int? = nil

    static func step(_ state: Int?, _ input: Input, _ output: Bool?) -> Int?? {
        let (expected, next): (Bool, Int?) =
            switch input {
            case .take(let document): (state ?? document == document, state ?? document)
            case .release(let document): (true, state == document ? nil : state)
            case .has(let document): (state == document, state)
            }
        return output == nil || output == expected ? .some(next) : nil
    }
}
