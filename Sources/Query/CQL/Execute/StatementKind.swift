// SPDX-License-Identifier: Apache-2.0

/// What a statement did, for those who measure how long statements take.
package enum StatementKind: Int, CaseIterable, Sendable {
    /// A read of partitions that it names.
    case read
    /// A read of all partitions, or of a range of tokens.
    case rangeRead
    /// A read at SERIAL or LOCAL_SERIAL.
    case serialRead
    case write
    case conditionalWrite
}
