// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Model
internal import Storage

/// The bounds of a lost range of keys, as complete keys.
///
/// Inside a file they are the readable neighbours. At its ends they are its own first and last key, if its statistics survive.
struct LostKeys {
    /// A key as text; nil if it is unknown.
    ///
    /// An inclusive bound is itself lost.
    typealias Bound = (key: String?, isInclusive: Bool)

    let lower: Bound
    let upper: Bound
    private let partitions: [String]

    init(_ run: LostRun, of salvage: SSTableSalvage) {
        let keys: KeyText = KeyText(schema: salvage.schema)
        func bound(_ neighbour: [UInt8], _ own: [UInt8]?) -> Bound {
            neighbour.isEmpty ? (own.map(keys.show), true) : (keys.show(neighbour), false)
        }
        lower = bound(run.keyBefore, salvage.stated?.firstKey)
        upper = bound(run.keyAfter, salvage.stated?.lastKey)
        partitions = run.edges.map {
            "\($0.isCertain ? "partly lost" : "possibly partly lost"): partition \(keys.show($0.partition))"
        }
    }

    /// Describes all that a damaged file has lost.
    ///
    /// Errors name only the index's key prefixes, so a trial salvage looks for the complete keys.
    static func lines(ofFile path: String, _ fileSystem: any FileSystem) -> [String] {
        let trial: SSTableSalvage = SSTableSalvager.salvage(fileSystem: fileSystem, path: path, to: nil, identity: 0) {
            SchemaSearch.beside(path, fileSystem)
        }
        if trial.failure == nil, trial.lost.isEmpty, trial.stated?.entryCount == trial.entryCount {
            return ["no rows are lost: 'tholos sstable salvage --output' writes a complete copy"]
        }
        return trial.lost.flatMap { run in
            ["lost: offset \(run.offset), \(run.length) bytes"] + LostKeys(run, of: trial).lines.map { "  " + $0 }
        }
    }

    /// An error's text without the index's key prefixes, which mean nothing to a reader.
    static func withoutPrefixes(_ message: String) -> String {
        message.replacing(#/, keys [^()]*\): expected/#, with: "): expected")
    }

    var lines: [String] {
        [
            (lower.isInclusive ? "keys from   " : "keys after  ") + (lower.key ?? "the start of the file"),
            (upper.isInclusive ? "up to       " : "and before  ") + (upper.key ?? "the end of the file"),
        ] + partitions
    }
}
