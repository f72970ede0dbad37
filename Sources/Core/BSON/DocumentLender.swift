// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// Makes documents of records where they are, in memory that another value keeps unchanged.
///
/// Each document keeps all of that memory, but budgets count only its own size. So whoever holds one for long takes its `unlent` form.
package struct DocumentLender {
    private let owner: Document.Buffer

    package init(keeping keeper: Any) { owner = Document.LentBuffer.make(keeping: keeper) }

    /// As `Document.init(record:)`. A record with a `RecordKey` is copied, since only a buffer of records can tell of that.
    package func lend(_ record: ByteView) -> Document {
        RecordKey.split(record).key.isEmpty ? Document(owner: owner, bytes: record) : Document(record: record)
    }
}

extension Document {
    /// A buffer whose bytes are elsewhere. The value that keeps them follows the object.
    class IndirectBuffer: Buffer {
        static func make(keeping keeper: Any) -> Buffer {
            let buffer: Buffer = unsafeDowncast(create(minimumCapacity: MemoryLayout<Any>.size) { _ in }, to: Buffer.self)
            buffer.withUnsafeMutablePointerToElements {
                _ = UnsafeMutableRawPointer($0).initializeMemory(as: Any.self, repeating: keeper, count: 1)
            }
            return buffer
        }

        deinit {
            withUnsafeMutablePointerToElements {
                _ = UnsafeMutableRawPointer($0).assumingMemoryBound(to: Any.self).deinitialize(count: 1)
            }
        }
    }

    /// That of a `DocumentLender`.
    final class LentBuffer: IndirectBuffer {}

    /// Returns its memory to the `BufferPool`.
    private final class PooledBytes {
        let memory: UnsafeMutableRawBufferPointer

        init(capacity: Int) { memory = BufferPool.shared.take(atLeast: capacity) }

        deinit { BufferPool.shared.give(memory) }
    }

    @inline(never)
    static func allocatePooled(capacity: Int) -> (owner: Buffer, start: UnsafeMutableRawPointer) {
        let bytes: PooledBytes = PooledBytes(capacity: capacity)
        guard let start = bytes.memory.baseAddress else { invariantFailure("a buffer without memory") }
        return (IndirectBuffer.make(keeping: bytes), start)
    }

    /// A copy if it comes from a `DocumentLender`, and else the document itself.
    package var unlent: Document {
        guard let owner, type(of: owner) == LentBuffer.self else { return self }
        return detached
    }
}
