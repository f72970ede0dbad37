// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model
package import Words

/// Asks a node for one step of a search in a word index, over all its shards. A `WordAnswer` answers it.
///
///     body = timeout (varint) storage-id (16) index (4) tokens step [libraries]
package struct WordRequest: MessageBody {
    /// In microseconds.
    package var timeout: UInt64 = 0
    package let storageID: UUID
    package let index: UInt32
    /// The tokens for which this node is asked, ascending.
    package var tokens: [TokenRange]
    package var step: WordStep
    /// Those that have made the terms of the step. It is left out until `ClusterFeature.libraryMarks` is enabled.
    package var libraries: LibraryMark?

    package init(_ step: WordStep, storageID: UUID, index: UInt32, tokens: [TokenRange] = [.all]) {
        (self.step, self.storageID, self.index, self.tokens) = (step, storageID, index, tokens)
    }

    package func append(to writer: inout ByteWriter) {
        writer.appendVarint(timeout)
        writer.appendUUID(storageID)
        writer.appendBigEndian(index)
        writer.append(ranges: tokens)
        step.append(to: &writer)
        if let libraries { writer.append(libraries.bytes) }
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        timeout = try reader.readVarint()
        storageID = try reader.readUUID()
        index = try reader.readBigEndian()
        tokens = try reader.readRanges()
        step = try WordStep(from: &reader)
        if !reader.isAtEnd { libraries = try LibraryMark(from: &reader) }
    }
}

extension WordAnswer: MessageBody {}
