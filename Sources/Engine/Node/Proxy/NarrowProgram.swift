// SPDX-License-Identifier: Apache-2.0

/// A program that looks at only some columns of a CQL table, so that its rows may lack the others.
package protocol NarrowProgram: ScanProgram {
    /// Their ids.
    var columns: [UInt32] { get }
}
