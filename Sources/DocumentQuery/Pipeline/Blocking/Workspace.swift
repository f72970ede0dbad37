// SPDX-License-Identifier: Apache-2.0

package import BSON
package import Bytes

/// The memory, temporary files and threads that the blocking stages of all queries on a node share.
package protocol Workspace: AnyObject, Sendable {
    /// Takes `count` bytes of the memory, unless too little is left.
    ///
    /// - Parameter isEssential: whether the stage cannot work with less. Some memory is kept back for those.
    func reserve(_ count: Int, isEssential: Bool) -> Bool
    func release(_ count: Int)
    /// Adds to the bytes of the batches that streams keep between two calls.
    func notePending(_ count: Int)

    /// False if spilling is turned off.
    var canSpill: Bool { get }
    /// May wait for the disk, so call it within `offload`.
    func makeFile() throws(DocumentError) -> any SpillFile

    /// Runs a job on a thread that may wait for the disk or compute for long, so that the shard serves other requests meanwhile.
    func offload(_ job: @escaping @Sendable () -> Void)
}

extension Workspace {
    package func notePending(_ count: Int) {}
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

/// The memory that one stage holds, within its own limit and the node's `Workspace`.
package final class MemoryLease {
    /// So much needs no reservation.
    private static let freeSize: Int = 64 << 10
    /// With less than this, spilling would write too many files.
    private static let essentialSize: Int = 256 << 10

    private let name: String
    private let limit: Int
    private let workspace: (any Workspace)?
    private let allowsDiskUse: Bool
    private var reserved: Int = 0

    /// - Parameter name: of the stage, for errors.
    package init(_ name: String, _ context: QueryContext, limit: Int? = nil) {
        self.name = name
        self.limit = limit ?? context.memoryMax
        workspace = context.workspace
        allowsDiskUse = context.allowsDiskUse
    }

    deinit { release() }

    /// Whether the stage may hold `size` bytes in all.
    package func allows(_ size: Int) -> Bool {
        guard size <= limit else { return false }
        guard size > Self.freeSize + reserved, let workspace else { return true }
        let more: Int = min(size + size / 8, limit) - reserved - Self.freeSize
        guard workspace.reserve(more, isEssential: size <= Self.essentialSize) else { return false }
        reserved += more
        return true
    }

    /// Throws unless the stage may hold `size` bytes in all.
    package func require(_ size: Int) throws(DocumentError) {
        if !allows(size) { throw refusal(of: size, advice: "filter or project the documents first, or add a limit") }
    }

    /// Gives the memory back, so that stages that run at once come to share it.
    func release() {
        if reserved > 0 { workspace?.release(reserved) }
        reserved = 0
    }

    /// Where a stage spills that may not hold `size` bytes.
    func spillSpace(for size: Int) throws(DocumentError) -> any Workspace {
        guard allowsDiskUse else { throw refusal(of: size, advice: "pass allowDiskUse: true, or add an index or a limit") }
        guard let workspace, workspace.canSpill, size > min(limit, Self.essentialSize) else {
            throw refusal(of: size, advice: "add an index or a limit, or set document_spill_limit above 0")
        }
        return workspace
    }

    private func refusal(of size: Int, advice: String) -> DocumentError {
        guard size > limit else {
            return DocumentError(
                .exceededMemoryLimit,
                "\(name) needs \(size) bytes, more than is left of this node's memory for queries; try again, close unused cursors, "
                    + "or raise the setting memory"
            )
        }
        return DocumentError(
            .queryExceededMemoryLimitNoDiskUseAllowed,
            "\(name) exceeded its memory limit of \(limit) bytes (document_stage_memory); \(advice)"
        )
    }
}
