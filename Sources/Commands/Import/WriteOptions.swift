// SPDX-License-Identifier: Apache-2.0

package import Arguments
internal import Bytes
package import Model

/// How rows are written.
package struct WriteOptions: Equatable, Sendable {
    /// CQL's limit of 20 years, in seconds.
    package static let timeToLiveMax: Int32 = 630_720_000
    /// Leaves room for the deletions that precede a collection's elements.
    static let timestampMin: Int64 = .min + 3

    /// How many replicas acknowledge a row before it counts as written.
    package var consistency: Consistency = .localQuorum
    /// Of a keyspace that is created.
    package var replication: Replication = .automatic
    /// In seconds, from 0 (never) to `timeToLiveMax`; nil is the table's default.
    package var timeToLive: Int32?
    /// In microseconds since 1970; nil is the time of the import.
    package var timestamp: Int64?
    /// The most rows per second, above 0; nil is no limit.
    package var rate: Int?
    /// Whether a null field deletes the cell, as in cqlsh, instead of leaving it as it is.
    package var deletesNulls: Bool = false

    package init() {}

    /// The options that are not at their defaults; an import is resumed only with the same ones.
    var fingerprint: [String] { [timeToLive.map { "ttl=\($0)" }, timestamp.map { "timestamp=\($0)" }].compactMap { $0 } }

    /// The microseconds since 1970 of a timestamp that is not written as a number.
    static func microseconds(_ text: ByteView, _ format: ValueFormat) -> Int64? {
        var nanoseconds: Int128 = 0
        guard !FieldParser.isNumber(text), TimeConverter(format: format).instant(text, into: &nanoseconds).isValid else {
            return nil
        }
        return Int64(exactly: TimeConverter.divide(nanoseconds, by: 1000).quotient)
    }
}

/// The arguments that become `WriteOptions`.
package struct WriteArguments: ParsableArguments {
    @Option(help: ArgumentHelp("The consistency level of writes through a node. (default: LOCAL_QUORUM)", valueName: "level"))
    package var consistency: String?

    @Option(
        help: ArgumentHelp(
            "The replication of a keyspace that --create makes: 3, dc1=3,dc2=2 or CQL's map. (default: 3 in each data center, or "
                + "as many as it has nodes)",
            valueName: "replicas"
        )
    )
    package var replication: String?

    @Option(help: ArgumentHelp("Expire the rows after this time; 0 is never. (default: the table's)", valueName: "seconds"))
    package var ttl: Int?

    @Option(
        help: ArgumentHelp("The write time of all rows: microseconds since 1970, or ISO 8601. (default: now)", valueName: "time")
    )
    package var timestamp: String?

    @Option(help: ArgumentHelp("Write at most this many rows or documents per second.", valueName: "rows"))
    package var rate: Int?

    package init() {}

    /// Adds these arguments to `options`, in which all others are set.
    func apply(to options: inout ImportOptions) throws(ImportError) {
        if options.isDocuments, (consistency ?? replication ?? timestamp) != nil || ttl != nil {
            throw .usage("--consistency, --replication, --ttl and --timestamp are for tables, not for --documents")
        }
        if let consistency {
            guard let level = Consistency(name: consistency), !level.isSerial else {
                let names = Consistency.allCases.filter { !$0.isSerial }.map(\.description).joined(separator: ", ")
                throw .usage("--consistency: expected one of \(names), got \"\(consistency)\"")
            }
            options.writes.consistency = level
        }
        if let replication {
            guard let parsed = Replication(replication) else {
                throw .usage(
                    "--replication: expected a factor such as 3, dc1=3,dc2=2 or CQL's {'class': …}, got \"\(replication)\""
                )
            }
            options.writes.replication = parsed
        }
        if let ttl {
            guard (0...Int(WriteOptions.timeToLiveMax)).contains(ttl) else {
                throw .usage("--ttl: expected 0 to \(WriteOptions.timeToLiveMax) seconds, got \(ttl)")
            }
            options.writes.timeToLive = Int32(ttl)
        }
        if let timestamp {
            let parsed = Int64(timestamp) ?? Array(timestamp.utf8).withView { WriteOptions.microseconds($0, .plain) }
            guard let parsed, parsed >= WriteOptions.timestampMin else {
                throw .usage(
                    "--timestamp: expected microseconds since 1970 or a time such as 2024-03-05T10:15:00Z, got \"\(timestamp)\""
                )
            }
            options.writes.timestamp = parsed
        }
        if let rate {
            guard rate > 0 else { throw .usage("--rate: expected 1 or more rows per second, got \(rate)") }
            options.writes.rate = rate
            // Ten batches a second keep the load even.
            options.batchRows = min(options.batchRows, max(1, rate / 10))
        }
    }
}
