// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// What a coordinator takes the rows of some parts to be: its own copies, merged with what voters have returned.
///
/// It is a guess, which the voters test. So it needs no latch, and a node that is no replica begins with no rows at all.
final class RecordReading: @unchecked Sendable {  // Owner: the shard of its parts, and then the commit.
    /// The fragments that voters have returned, by position. One is empty for a row that does not exist.
    typealias ReturnedRows = [Int: [[UInt8]]]

    struct Part {
        let position: Int
        /// Its index in `RecordPlaces`, and whether this node's copy is read.
        let place: Int
        let isOwned: Bool
        /// Its bytes in `tests`.
        var range: Range<Int> = 0..<0
        var holds: Bool = true
        /// The latest timestamp in its rows.
        var latest: Int64 = 0
        /// Set if its rows are too large to be copied now.
        var refusal: ProxyError?
    }

    private static let partsPerTurn: Int = 64
    private static let bytesPerTurn: Int = 256 << 10

    let shard: Shard
    var parts: [Part] = []
    private(set) var tests: ByteWriter = ByteWriter(capacity: 512)
    /// With `keepsRows`, the mutation that writes each part's rows as they were read.
    private(set) var copies: [Int: [UInt8]] = [:]
    private let source: any RecordSource
    private let returned: ReturnedRows
    private let proxy: StorageProxy
    private let fencesIndexes: Bool
    private let keepsRows: Bool
    private var readCount: Int = 0

    init(
        _ source: any RecordSource,
        _ returned: ReturnedRows,
        on shard: Shard,
        _ proxy: StorageProxy,
        fencesIndexes: Bool,
        keepsRows: Bool
    ) {
        self.source = source
        self.returned = returned
        self.shard = shard
        self.proxy = proxy
        self.fencesIndexes = fencesIndexes
        self.keepsRows = keepsRows
    }

    /// Reads and tests all parts, in turns of the shard. Call it in one.
    func start(done: @escaping @Sendable (ProxyError?) -> Void) {
        shard.store.read { [self] () throws(StorageError) in
            try readTurn()
        } done: { [self] result in
            if case .failure(let error) = result { return done(.storage(error)) }
            if readCount < parts.count { shard.executor.yield { self.start(done: done) } } else { done(nil) }
        }
    }

    /// Lists the rows of a source that `needsAbsence`. On any thread.
    func assumeAbsence() {
        var scratch: ByteWriter = ByteWriter(capacity: 128)
        for index in parts.indices {
            let start: Int = begin(parts[index].position)
            source.forEachRow(at: parts[index].position, scratch: &scratch) {
                RecordTests.append(($0.storageID, $1, .absent), to: &tests)
            }
            RecordTests.endPart(to: &tests)
            parts[index].range = start..<tests.count
        }
    }

    private func begin(_ position: Int) -> Int {
        defer { RecordTests.beginPart(fence: fencesIndexes ? source.table(at: position).nextIndexID : .max, to: &tests) }
        return tests.count
    }

    private func readTurn() throws(StorageError) {
        var scratch: ByteWriter = ByteWriter(capacity: 0)
        var size: Int = 0
        let end: Int = min(readCount + Self.partsPerTurn, parts.count)
        while readCount < end, size < Self.bytesPerTurn {
            let start: Int = begin(parts[readCount].position)
            do throws(StorageError) {
                size += try read(&parts[readCount], scratch: &scratch)
            } catch {
                tests.truncate(to: start)
                prefetch(parts[readCount..<end], scratch: &scratch)
                throw error
            }
            RecordTests.endPart(to: &tests)
            parts[readCount].range = start..<tests.count
            readCount += 1
        }
    }

    /// Touches the rows of some parts, so that their blocks are read from the disk together.
    private func prefetch(_ parts: ArraySlice<Part>, scratch: inout ByteWriter) {
        for part in parts where part.isOwned {
            source.forEachRow(at: part.position, scratch: &scratch) { table, key in
                _ = try? shard.store.table(storageID: table.storageID)?.row(key, in: Key.partition(of: key))
            }
        }
    }

    /// Returns the bytes that it has copied.
    private func read(_ part: inout Part, scratch: inout ByteWriter) throws(StorageError) -> Int {
        var fragments: [[UInt8]?] = []
        var copy: MutationWriter = MutationWriter(capacity: 0)
        var failure: StorageError?
        let (others, isOwned): ([[UInt8]], Bool) = (returned.isEmpty ? [] : returned[part.position] ?? [], part.isOwned)
        var (refusal, latest): (ProxyError?, Int64) = (nil, 0)
        source.forEachRow(at: part.position, scratch: &scratch) { schema, key in
            guard failure == nil, refusal == nil else { return }
            do throws(StorageError) {
                let table: TableStore = try shard.store.requireTable(storageID: schema.storageID)
                let own: ByteView? = isOwned ? try table.row(key, in: Key.partition(of: key)) : nil
                let other: [UInt8] = others.dropFirst(fragments.count).first ?? []
                refusal = proxy.refusal(ofRows: max(own?.count ?? 0, other.count))
                guard refusal == nil else { return }
                let fragment: [UInt8]? = other.isEmpty ? own?.array : try Self.merge(other, own, of: schema)
                let version: RowVersion =
                    try fragment?.withView { (view) throws(StorageError) in try table.version(of: view) } ?? .absent
                RecordTests.append((schema.storageID, key, version), to: &tests)
                latest = max(latest, version.latest)
                fragments.append(fragment)
                guard keepsRows, let fragment else { return }
                copy.begin(table: schema.storageID)
                fragment.withView { copy.add(key: key, value: $0) }
            } catch {
                failure = error
            }
        }
        if let failure { throw failure }
        part.refusal = refusal
        part.latest = latest
        if keepsRows {
            copies[part.position] = copy.bytes.array
        } else {
            part.holds = refusal == nil && source.holds(at: part.position, fragments)
        }
        return fragments.reduce(0) { $0 + ($1?.count ?? 0) }
    }

    static func merge(_ fragment: [UInt8], _ other: ByteView?, of table: TableSchema) throws(StorageError) -> [UInt8] {
        guard let other, !other.isEmpty else { return fragment }
        do throws(MalformedBytes) {
            return try WrittenRows.merge(other, fragment.isEmpty ? nil : fragment)
        } catch {
            throw StorageError(error, inRowOf: table)
        }
    }
}
