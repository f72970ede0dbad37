// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Environment

/// The output of `mongodump --archive`: a magic number, a block of metadata, and interleaved blocks of documents.
///
/// A block is a header, documents and a terminator. The last block of a collection has its checksum.
struct DumpArchive: Dump {
    private(set) var contents: DumpContents = DumpContents()
    private let bytes: InputBytes
    private let environment: Environment

    init(_ bytes: InputBytes, _ environment: Environment) throws(ImportError) {
        (self.bytes, self.environment) = (bytes, environment)
        contents.isPipe = bytes.identity == nil
        var blocks: ArchiveBlocks = try ArchiveBlocks(try bytes.open(environment, true))
        var accountSources: Set<CollectionName> = []
        for entry in blocks.prelude {
            let name: CollectionName = ArchiveBlocks.name(in: entry)
            if DumpContents.holdsAccounts(name) {
                accountSources.insert(name)
            } else if name == CollectionName("", "oplog") {
                contents.hasOplog = true
            } else {
                let text: String = entry["metadata"]?.asString ?? ""
                contents.definitions.append(
                    try DumpContents.definition(of: name, metadata: Array((text.isEmpty ? "{}" : text).utf8), path: bytes.path)
                )
            }
        }
        // mongodump writes users and roles first, so little of a pipe has to be kept for the second reading.
        while !accountSources.isSubset(of: blocks.finished), let (name, documents) = try blocks.next() {
            if accountSources.contains(name) { contents.accounts.entries += documents }
        }
        try blocks.requireFinished(accountSources)
    }

    func read(_ names: Set<CollectionName>, _ body: Visit) async throws {
        let source = try bytes.open(environment, false)
        var blocks: ArchiveBlocks = try ArchiveBlocks(source)
        while let (name, documents) = try blocks.next() {
            guard names.contains(name) else { continue }
            try await body(name, documents, bytes.identity.map { Double(source.consumed) / Double(max($0.size, 1)) })
        }
        try blocks.requireFinished(names)
    }
}

private struct ArchiveBlocks {
    private(set) var prelude: [Document] = []
    private(set) var finished: Set<CollectionName> = []
    private let reader: DumpReader
    private var current: CollectionName?
    private var checksums: [CollectionName: UInt64] = [:]

    /// CRC-64 with ECMA's polynomial, as in xz.
    private static let table: [UInt64] = (0..<256).map { (byte: UInt64) -> UInt64 in
        (0..<8).reduce(byte) { (sum: UInt64, _: Int) -> UInt64 in sum & 1 == 1 ? (sum >> 1) ^ 0xC96C_5795_D787_0F42 : sum >> 1 }
    }

    static func name(in header: Document) -> CollectionName {
        CollectionName(header["db"]?.asString ?? "", header["collection"]?.asString ?? "")
    }

    init(_ source: any ByteSource) throws(ImportError) {
        reader = try DumpReader(source)
        if try reader.window.has(4) { reader.window.consume(4) }
        let version: Value = try reader.next(countMax: 1)?.first?["version"] ?? .null
        guard version == "0.1" else {
            throw .usage("\(source.name): expected an archive of version 0.1, got \(ExtendedJSON.excerpt(version))")
        }
        while let entries = try reader.next() { prelude += entries }
        try reader.finish(isTerminated: true)
        for name in prelude.map(Self.name) { checksums[name] = 0 }
    }

    mutating func next() throws(ImportError) -> (CollectionName, [Document])? {
        while true {
            if let name = current {
                if let documents = try reader.next() {
                    finished.remove(name)
                    checksums[name] = documents.reduce(checksums[name] ?? 0, Self.checksum)
                    return (name, documents)
                }
                try reader.finish(isTerminated: true)
                current = nil
            }
            guard let header = try reader.next(countMax: 1)?.first else {
                try reader.finish(isTerminated: false)
                return nil
            }
            let name: CollectionName = Self.name(in: header)
            guard checksums[name] != nil || name.isInternal else { throw reader.damage("\(name) has no metadata") }
            current = name
            guard header["EOF"]?.isTruthy == true else { continue }
            guard header["CRC"]?.asExactInt64 == Int64(bitPattern: checksums[name] ?? 0) else {
                throw reader.damage("the checksum of \(name) is wrong")
            }
            finished.insert(name)
        }
    }

    func requireFinished(_ names: Set<CollectionName>) throws(ImportError) {
        if let name = names.subtracting(finished).min() { throw reader.damage("it ends before the end of \(name)") }
    }

    private static func checksum(after start: UInt64, of document: Document) -> UInt64 {
        let table: [UInt64] = table
        var sum: UInt64 = ~start
        withExtendedLifetime(document) {
            for byte in document.bytes.buffer { sum = table[Int(UInt8(truncatingIfNeeded: sum) ^ byte)] ^ (sum >> 8) }
        }
        return ~sum
    }
}
