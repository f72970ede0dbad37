// SPDX-License-Identifier: Apache-2.0

package import BSON
internal import Environment

/// The memory that a stage draws from the node's budget.
///
/// All sizes are totals, not increments.
///
/// A stage that can spill or evict asks with `allows`. One that cannot uses `hold` or `wait`.
package final class MemoryLease {
    /// Thrown by `hold`, and caught by `QueryContext.resumable`.
    fileprivate struct Shortage: Error, @unchecked Sendable {  // Owner: the task that uses the lease.
        let lease: MemoryLease
        let size: Int
    }

    /// With less than this, spilling would write too many files.
    private static let essentialSize: Int = 256 << 10

    private let name: String
    private let limit: Int
    /// So much needs no reservation.
    private let freeSize: Int
    private let request: (any MeteredRequest)?
    private let workspace: (any Workspace)?
    private let allowsDiskUse: Bool
    private var reservation: MemoryReservation?
    /// `freeSize` and the reserved bytes.
    private var granted: Int { didSet { if granted != oldValue { workspace?.noteReserved(granted - oldValue) } } }

    /// - Parameters:
    ///   - name: of the stage, for errors.
    ///   - context: has the budget.
    ///   - limit: for `allows` and `require`; by default `document_stage_memory`.
    package init(_ name: String, _ context: QueryContext, limit: Int? = nil) {
        self.name = name
        self.limit = limit ?? context.memoryMax
        (freeSize, granted) = (context.unreservedSize, context.unreservedSize)
        (request, workspace, allowsDiskUse) = (context.request, context.workspace, context.allowsDiskUse)
    }

    deinit { if granted > freeSize { workspace?.noteReserved(freeSize - granted) } }

    /// Whether the stage may hold `size` bytes.
    ///
    /// A quarter of the budget is kept for stages that cannot work with less.
    package func allows(_ size: Int) -> Bool {
        size <= limit && (size <= granted || grow(to: min(size + size / 8, limit), isEssential: size <= Self.essentialSize))
    }

    /// Takes `size` bytes, even beyond the stage's limit.
    ///
    /// Call it within `QueryContext.resumable`, where a charge may be.
    func hold(_ size: Int) throws {
        guard takes(size) else { throw Shortage(lease: self, size: size) }
    }

    /// `hold`, within the stage's limit.
    func require(_ size: Int) throws {
        guard size <= limit else { throw overLimit(advice: "filter or project the documents first, or add a limit") }
        try hold(size)
    }

    /// Takes `size` bytes, even beyond the stage's limit, and waits a while if other requests hold them.
    package func wait(for size: Int) async throws(DocumentError) {
        guard !takes(size), let request, let reservation else { return }
        let shortage: MemoryShortage = reservation.shortage(of: size - freeSize)
        guard shortage.isTemporary else { throw DocumentError(.exceededMemoryLimit, "\(name): \(shortage)") }
        // What the stage has stays reserved meanwhile, since it stays allocated.
        let more: MemoryReservation = MemoryReservation(reservation.budget, .stages)
        do { try await request.wait(for: more, size: size - granted) } catch { throw DocumentError(wrapping: error) }
        reservation.force(to: reservation.size + more.size)
        granted = size
    }

    /// Gives the memory back, so that stages that run at once come to share it.
    func release() { (reservation, granted) = (nil, freeSize) }

    /// Where a stage spills that may not hold `size` bytes; nil if it should `hold` them instead.
    func spillSpace(for size: Int) throws(DocumentError) -> (any Workspace)? {
        if allowsDiskUse, let workspace, workspace.canSpill { return size > min(limit, Self.essentialSize) ? workspace : nil }
        guard size > limit else { return nil }
        guard allowsDiskUse else { throw overLimit(advice: "pass allowDiskUse: true, or add an index or a limit") }
        throw overLimit(advice: "add an index or a limit, or set document_spill_limit above 0")
    }

    private func takes(_ size: Int) -> Bool {
        size <= granted || grow(to: size + min(size / 8, 1 << 20), isEssential: true) || grow(to: size, isEssential: true)
    }

    private func grow(to size: Int, isEssential: Bool) -> Bool {
        if let budget = request?.budget {
            let reservation: MemoryReservation = reservation ?? MemoryReservation(budget, .stages)
            self.reservation = reservation
            guard isEssential || budget.available(for: .stages) - (size - granted) >= budget.limit(of: .stages) / 4,
                reservation.resize(to: size - freeSize)
            else { return false }
        }
        granted = size
        return true
    }

    private func overLimit(advice: String) -> DocumentError {
        DocumentError(
            .queryExceededMemoryLimitNoDiskUseAllowed,
            "\(name) exceeded its memory limit of \(limit) bytes (document_stage_memory); \(advice)"
        )
    }
}

extension QueryContext {
    /// The bytes that a stage may hold without a reservation.
    var unreservedSize: Int { min(64 << 10, (512 << 10) / max(stageCount, 1)) }

    /// `compute`, which also calls `body` again after it has waited for the memory that `MemoryLease.hold` lacked.
    func resumable(_ body: () throws -> Void) async throws(DocumentError) {
        while true {
            let shortage: MemoryLease.Shortage? = try await compute {
                do { try body() } catch let shortage as MemoryLease.Shortage { return shortage }
                return nil
            }
            guard let shortage else { return }
            try await shortage.lease.wait(for: shortage.size)
        }
    }
}
