// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Cluster
package import Environment
package import Model

/// What outlives the process of the proofs of repairs: `DATA/proofs`.
package struct StoredProofs {
    package var proven = RepairSchedule()
    /// By table, a checksum of the ranges that were this node's when it had no rows of others.
    package var cleaned: [UUID: UInt64] = [:]
    /// By table, when rows of before came back to this node last, in microseconds since 1970.
    package var restored: [UUID: Int64] = [:]

    package init() {}

    package static func file(_ environment: Environment, _ dataDirectory: String) -> CheckedFile {
        CheckedFile("\(dataDirectory)/proofs", environment.fileSystem)
    }

    /// Commit logs were replayed and are about to go. They may have brought back rows of others, so no table counts as without
    /// them any more. That is durable on return: a start may fail later, and leave the next one nothing to replay.
    static func noteReplay(_ environment: Environment, dataDirectory: String) throws(FileError) {
        let file = file(environment, dataDirectory)
        var kept = StoredProofs()
        let failure = file.read { (reader: inout ByteReader) throws(MalformedBytes) in kept = try decode(&reader) }
        if failure == nil {
            if kept.cleaned.isEmpty { return }
            kept.cleaned = [:]
            if encode(kept).withView({ file.write($0) }) == nil { return }
        }
        // Without it deletions are kept until the next repairs.
        try file.remove()
    }

    package static func encode(_ kept: StoredProofs) -> [UInt8] {
        var contents = ByteWriter(capacity: 256)
        kept.proven.encode(to: &contents)
        contents.appendVarint(kept.cleaned.count)
        for (id, ranges) in kept.cleaned.sorted(by: { $0.key < $1.key }) {
            contents.appendUUID(id)
            contents.appendBigEndian(ranges)
        }
        contents.appendVarint(kept.restored.count)
        for (id, time) in kept.restored.sorted(by: { $0.key < $1.key }) {
            contents.appendUUID(id)
            contents.appendBigEndian(time)
        }
        return contents.array
    }

    package static func decode(_ reader: inout ByteReader) throws(MalformedBytes) -> StoredProofs {
        var kept = StoredProofs()
        kept.proven = try RepairSchedule(from: &reader)
        for _ in 0..<(try reader.readCount(max: reader.remaining / 24)) {
            let id = try reader.readUUID()
            kept.cleaned[id] = try reader.readBigEndian()
        }
        // Earlier versions end here.
        if reader.isAtEnd { return kept }
        for _ in 0..<(try reader.readCount(max: reader.remaining / 24)) {
            let id = try reader.readUUID()
            kept.restored[id] = try reader.readBigEndian()
        }
        return kept
    }
}
