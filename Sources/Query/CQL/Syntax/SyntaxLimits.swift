// SPDX-License-Identifier: Apache-2.0

/// What a statement may take at most; checked before memory or stack is taken.
package struct SyntaxLimits: Sendable {
    /// The longest statement, in bytes of UTF-8.
    package var statementSizeMax = 16 << 20
    /// How deep terms, types and relations may nest.
    package var nestingDepthMax = 64
    /// How many bind markers a statement may have: the native protocol counts bound values in 16 bits.
    package var markerCountMax = 65_535
    /// How many terms a statement may have: each takes a hundred times the memory of the two bytes that it may have.
    package var termCountMax = 1_000_000

    package init() {}
}
