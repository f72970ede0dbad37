// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Storage

/// A sink that can take whole blocks as columns.
package protocol CellSink: RowSink {
    /// Nil if it needs each row's key.
    var cellScan: CellScan? { get }

    func take(_ cells: BlockCells) -> CellScan.Verdict

    /// Gets the key of the last row of the blocks that it has taken. Returns false to end the page.
    func note(lastKey: ByteView) -> Bool
}

/// A program that looks at only some columns of a CQL table, so that its rows may lack the others.
package protocol NarrowProgram: ScanProgram, CellSink {
    /// Their ids.
    var columns: [UInt32] { get }
}
