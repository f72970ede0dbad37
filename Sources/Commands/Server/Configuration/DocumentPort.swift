// SPDX-License-Identifier: Apache-2.0

/// The port for MongoDB clients, and whether the operator chose it.
///
/// A node runs without the default port when that is taken, so that an upgrade can't keep it from starting.
package struct DocumentPort: Sendable, Equatable {
    /// 0 for none.
    package var number = 27017 {
        didSet { isExplicit = true }
    }
    package private(set) var isExplicit = false

    /// Compares the numbers alone: a file that spells out the defaults describes the same node.
    package static func == (left: Self, right: Self) -> Bool { left.number == right.number }
}
