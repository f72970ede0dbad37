// SPDX-License-Identifier: Apache-2.0

package import BSON
internal import Bytes
internal import Model

/// A set of hashes that moves to sorted files when it outgrows the memory of a stage.
package final class SpillingHashSet {
    /// A file of ascending hashes, of which a lookup reads one block.
    private struct Run {
        static let blockSize: Int = 256

        let file: any SpillFile
        private(set) var count: Int = 0
        /// The first hash of each block.
        private var firsts: [UInt128] = []

        init(in workspace: any Workspace, next: () throws -> UInt128?) throws {
            file = try workspace.makeFile()
            var buffer = ByteWriter()
            while let hash = try next() {
                try charge(2)
                if count % Self.blockSize == 0 { firsts.append(hash) }
                count += 1
                withUnsafeBytes(of: hash) { buffer.append(ByteView($0)) }
                guard buffer.count >= 64 << 10 else { continue }
                try file.append(buffer.view)
                buffer.removeAll()
            }
            try file.append(buffer.view)
            try file.finishWriting()
        }

        private func read(block: Int, into buffer: inout ByteWriter) throws {
            try charge(Self.blockSize)
            buffer.removeAll()
            let start = block * Self.blockSize
            try file.read(at: 16 * start, count: 16 * min(count - start, Self.blockSize), into: &buffer)
        }

        private static func hash(_ number: Int, in block: ByteView) -> UInt128 {
            block.buffer.loadUnaligned(fromByteOffset: 16 * number, as: UInt128.self)
        }

        func contains(_ hash: UInt128, buffer: inout ByteWriter) throws -> Bool {
            let blockCount = firsts.prefixCount { $0 <= hash }
            guard blockCount > 0 else { return false }
            try read(block: blockCount - 1, into: &buffer)
            let block = buffer.view
            return (0..<block.count / 16).contains { Self.hash($0, in: block) == hash }
        }

        /// Gives the hashes in order.
        func makeReader() -> () throws -> UInt128? {
            var buffer = ByteWriter()
            var position = 0
            return {
                guard position < count else { return nil }
                if position % Self.blockSize == 0 { try read(block: position / Self.blockSize, into: &buffer) }
                defer { position += 1 }
                return Self.hash(position % Self.blockSize, in: buffer.view)
            }
        }

        func merged(with other: Run, in workspace: any Workspace) throws -> Run {
            let readers = [makeReader(), other.makeReader()]
            var heads = try readers.map { try $0() }
            return try Run(in: workspace) {
                let side = heads[0].map { $0 <= heads[1] ?? .max } == true ? 0 : 1
                let next = try readers[side]()
                return exchange(&heads[side], with: next)
            }
        }
    }

    /// The bytes of a hash in `recent`, and in its sorted copy.
    private static let entrySize: Int = 56

    private let context: QueryContext
    private let lease: MemoryLease
    private var recent: Set<UInt128> = []
    /// Each is over twice as long as the next, so that they stay few.
    private var runs: [Run] = []

    /// - Parameter name: what to call it in errors.
    package init(_ name: String, _ context: QueryContext) {
        self.context = context
        lease = MemoryLease(name, context)
    }

    /// Inserts hashes in their order, until `limit` of them were new. Returns for each of those that it has taken whether it was.
    package func insert(_ hashes: [UInt128], limit: Int = .max) async throws(DocumentError) -> [Bool] {
        try await makeRoom(for: hashes.count)
        let spilled = runs.isEmpty ? [] : try await context.computeOffShard { try findSpilled(among: hashes) }
        var left = limit
        return hashes.compactMap { hash in
            guard left > 0 else { return nil }
            let isNew = !spilled.contains(hash) && recent.insert(hash).inserted
            if isNew { left -= 1 }
            return isNew
        }
    }

    private func findSpilled(among hashes: [UInt128]) throws -> Set<UInt128> {
        var buffer = ByteWriter()
        return Set(try hashes.filter { hash in try runs.contains { try $0.contains(hash, buffer: &buffer) } })
    }

    private func makeRoom(for count: Int) async throws(DocumentError) {
        var size: Int { Self.entrySize * (recent.count + count + runs.reduce(0) { $0 + $1.count / Run.blockSize }) }
        guard !lease.allows(size) else { return }
        if !recent.isEmpty, let workspace = try lease.spillSpace(for: size) {
            try await context.computeOffShard(isRepeatable: false) { try spill(to: workspace) }
            lease.release()
        }
        try await lease.wait(for: size)
    }

    private func spill(to workspace: any Workspace) throws {
        var hashes = exchange(&recent, with: []).sorted().makeIterator()
        var run = try Run(in: workspace) { hashes.next() }
        while let last = runs.last, last.count <= 2 * run.count { run = try runs.removeLast().merged(with: run, in: workspace) }
        runs.append(run)
    }
}
