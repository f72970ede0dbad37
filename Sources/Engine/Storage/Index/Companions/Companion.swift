// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Model

/// The postings of one index for an SSTable that was written without them, until a compaction absorbs them.
///
/// Its file is an SSTable without rows, and only a cache: no manifest lists it (docs/internals/formats/sstable.md#companions).
///
/// 1. The postings, term filter, multikey fields and traits of an index all come from `LiveSSTable.holder(of:)`.
/// 2. It has a number of its own in caches.
/// 3. It does not outlive its SSTable or its index.
package struct Companion: Sendable {
    private static let suffix: String = ".idx"

    package let index: UInt32
    package let reader: SSTableReader

    /// False once a read has found it damaged.
    var isUsable: Bool { reader.indexes != nil }

    /// `NUMBER-INDEX.idx`, beside `NUMBER.sst`.
    static func path(of sstable: String, index: UInt32) -> String { "\(sstable.dropLast(4))-\(index)\(suffix)" }

    /// The SSTable and the index that a file is the companion of; nil for the name of another file.
    package static func owner(ofFile name: String) -> (sstable: UInt64, index: UInt32)? { owner(ofFile: name, suffix: suffix) }

    /// The same for any file `NUMBER-INDEX` with a suffix.
    static func owner(ofFile name: String, suffix: String) -> (sstable: UInt64, index: UInt32)? {
        guard name.hasSuffix(suffix), case let parts = name.dropLast(suffix.count).split(separator: "-"), parts.count == 2,
            let sstable = UInt64(parts[0]), let index = UInt32(parts[1])
        else { return nil }
        return (sstable, index)
    }

    /// The identity of its file, which binds it to one SSTable and one index.
    static func identity(of sstable: SSTableReader, index: UInt32) -> UInt64 {
        var facts = ByteWriter(capacity: 32)
        facts.appendBigEndian(sstable.statistics.identity)
        facts.appendBigEndian(UInt64(sstable.count))
        facts.appendBigEndian(index)
        return Checksum.xxh3(facts.view)
    }

    /// Opens the file of an index beside an SSTable.
    ///
    /// - Throws: also if it belongs to another SSTable.
    init(
        of sstable: SSTableReader,
        index: UInt32,
        _ fileSystem: any FileSystem,
        fileNumber: UInt64 = 0,
        quarantine: Quarantine? = nil
    ) throws(StorageError) {
        let file: any ReadableFile
        do throws(FileError) { file = try fileSystem.open(Self.path(of: sstable.path, index: index)) } catch { throw .file(error) }
        var opener = try SSTableOpener(file)
        self.index = index
        reader = SSTableReader(try opener.readParts(), fileNumber: fileNumber, quarantine: quarantine, companionOf: sstable)
        guard reader.statistics.identity == Self.identity(of: sstable, index: index), reader.indexes?.entry(index) != nil else {
            throw reader.corruption(reader.directory, "the postings of index \(index) for \(sstable.path)", "those of another file")
        }
    }

    /// Whether it was built for an index that gives the same terms.
    func fits(_ wanted: IndexSchema) -> Bool {
        let table: TableSchema? = reader.schema.withView { view in
            var bytes = ByteReader(view)
            return try? TableSchema.decode(from: &bytes)
        }
        guard let own = table?.indexes.first else { return false }
        return (own.id, own.column, own.part, own.options) == (wanted.id, wanted.column, wanted.part, wanted.options)
            && own.isDefined(as: wanted)
    }
}

extension LiveSSTable {
    /// The file that has its postings of an index, if any has: a companion, or else the SSTable itself.
    func holder(of index: UInt32) -> SSTableReader {
        for companion in companions where companion.index == index { return companion.reader }
        return reader
    }

    /// Nil unless the postings of an index are there and usable.
    func postings(of index: UInt32) -> AttachedIndexes.Entry? {
        // A wrong address in a companion is noted for the SSTable.
        reader.hasDamagedPostings ? nil : holder(of: index).indexes?.entry(index)
    }

    /// Whether its postings of a word index are of a release that did not record the libraries.
    func lacksLibraryMark(of index: UInt32) -> Bool { holder(of: index).indexes?.unmarked.contains(index) == true }

    /// The bytes of the SSTable and its companions.
    package var sizeOnDisk: Int { companions.reduce(reader.count) { $0 + $1.reader.count } }
}

extension SSTableReader {
    /// Whether the SSTable itself has the postings of all of a table's indexes.
    func hasPostings(ofAllIn table: TableSchema) -> Bool {
        table.indexes.allSatisfy { table.isVectorIndex($0) || indexes?.entry($0.id) != nil }
    }
}
