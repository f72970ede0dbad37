// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// Turns `--key` and `--token-range` into the key ranges to read, for each table.
struct KeySelection {
    private let values: [String]
    private let tokens: [TokenRange]
    /// The positions in `values` that were part of a key of some table.
    private var used: Set<Int> = []
    /// The positions in `values` of each partition of the last table, and those whose partition was found in some table.
    private var sought: [[UInt8]: [Int]] = [:]
    private var found: Set<Int> = []
    /// Why values did not fit, once for each table and value.
    private var problems: [(positions: Range<Int>, message: String)] = []

    /// Selects everything where `values` and `tokens` are empty.
    init(values: [String], tokens: [TokenRange]) {
        self.values = values
        self.tokens = tokens.isEmpty ? [.all] : tokens.reduce([], TokenRange.union)
    }

    /// Parses `FIRST:LAST`, both included.
    ///
    /// An end may be left out; with `FIRST` above `LAST` the range wraps around the ring.
    static func parse(tokenRange text: String) throws(SSTableLocator.Failure) -> [TokenRange] {
        let ends: [Substring] = text.split(separator: ":", omittingEmptySubsequences: false)
        guard ends.count == 2, let first = ends[0].isEmpty ? .min : Int64(ends[0]),
            let last = ends[1].isEmpty ? .max : Int64(ends[1])
        else {
            throw SSTableLocator.Failure(
                description: "--token-range: expected FIRST:LAST with tokens from \(Int64.min) to \(Int64.max), got \"\(text)\""
            )
        }
        return first <= last
            ? [TokenRange(Token(first), Token(last))] : [TokenRange(.min, Token(last)), TokenRange(Token(first), .max)]
    }

    /// The ranges to read, in key order.
    ///
    /// Values that cannot be keys of this table select nothing in it.
    mutating func bounds(in table: TableSchema?) -> [KeyBounds] {
        guard !values.isEmpty else { return tokens.map { KeyBounds($0) } }
        guard let table else { return note(values.indices, "--key needs the schema, which the file lacks") }
        let columns: [ColumnSchema] = table.partitionKey
        let key: String =
            "the partition key of \(table.qualifiedName) is (\(columns.map { "\($0.name) \($0.type)" }.joined(separator: ", ")))"
        guard values.count.isMultiple(of: columns.count) else {
            return note(values.indices, "\(key): give --key \(columns.count) times for each partition, not \(values.count)")
        }
        sought = [:]
        for start in stride(from: 0, to: values.count, by: columns.count) {
            let positions: Range<Int> = start..<start + columns.count
            do {
                let partition: [UInt8] = try table.partition(ofArguments: Array(values[positions]))
                sought[partition, default: []] += positions
                used.formUnion(positions)
            } catch {
                _ = note(positions, "\(key): \(error)")
            }
        }
        return sought.keys.filter { partition in tokens.contains { $0.contains(partition.withView(Key.token)) } }
            .sorted { $0.lexicographicallyPrecedes($1) }.map { $0.withView { KeyBounds(partition: $0) } }
    }

    /// Records that the last table has an entry with this key.
    mutating func markFound(_ key: ByteView) {
        if found.count < values.count { found.formUnion(sought[Key.partition(of: key).array] ?? []) }
    }

    /// A remark that names the keys that matched nothing; nil if there are none.
    var missingNote: String? {
        let missing: [String] = used.subtracting(found).sorted().map { "--key \(values[$0])" }
        return missing.isEmpty ? nil : "note: nothing was found for " + missing.joined(separator: " ")
    }

    private mutating func note(_ positions: Range<Int>, _ message: String) -> [KeyBounds] {
        if !problems.contains(where: { $0.message == message }) { problems.append((positions, message)) }
        return []
    }

    /// Why the first unusable `--key` fitted none of the tables; nil if each fitted one.
    var problem: String? {
        let unused: Int? = values.indices.first { !used.contains($0) }
        let messages: [String] = problems.filter { unused.map($0.positions.contains) ?? false }.map(\.message)
        guard messages.count > 1 else { return messages.first }
        return "--key fits no table: " + messages.prefix(3).joined(separator: "; ") + (messages.count > 3 ? "; and more" : "")
    }
}
