// SPDX-License-Identifier: Apache-2.0

package import BSON
package import Bytes

/// The temporary files of a query's blocking stages, and the count of its memory, by which idle cursors are evicted.
package protocol Workspace: AnyObject, Sendable {
    /// Adds to the bytes that its stages have drawn from the budget.
    func noteReserved(_ count: Int)
    /// Adds to the bytes of the batches that its streams keep without a reservation.
    func notePending(_ count: Int)

    /// False if spilling is turned off.
    var canSpill: Bool { get }
    /// May wait for the disk, so call it off the shard.
    func makeFile() throws(DocumentError) -> any SpillFile

    /// Runs a job that frees much memory or disk space, later and off the shard.
    func cleanUp(_ job: @escaping @Sendable () -> Void)
}

/// A temporary file that is written once and then read.
///
/// It is removed when it is released.
package protocol SpillFile: AnyObject {
    func append(_ bytes: ByteView) throws(DocumentError)
    func finishWriting() throws(DocumentError)
    /// Appends exactly `count` bytes to `buffer`.
    func read(at offset: Int, count: Int, into buffer: inout ByteWriter) throws(DocumentError)
}
