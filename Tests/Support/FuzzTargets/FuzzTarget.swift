// SPDX-License-Identifier: Apache-2.0

package import Bytes
internal import CQL
internal import CQLProtocol

/// One decoder of untrusted bytes, by the name that tools/checks/fuzz takes.
package struct FuzzTarget: Sendable {
    package let name: String
    package let run: @Sendable (ByteView) -> Void
    /// Inputs to begin from: well-formed ones, so that mutations reach deep.
    package let seeds: @Sendable () -> [[UInt8]]
    /// How many mutated inputs `swift test` tries.
    package var sampleCount = 1_000

    package static let all: [FuzzTarget] = [
        FuzzTarget(name: "frames", run: CQLProtocolFuzz.run, seeds: CQLSeeds.connections),
        FuzzTarget(name: "messages", run: CQLProtocolFuzz.runBody, seeds: CQLSeeds.messages),
        FuzzTarget(name: "wire", run: WireFuzz.run, seeds: WireFuzz.seeds),
        FuzzTarget(name: "http", run: HTTPFuzz.run, seeds: HTTPFuzz.seeds),
        FuzzTarget(name: "cql", run: CQLSyntaxFuzz.run, seeds: CQLSeeds.statements),
        FuzzTarget(name: "values", run: ValueFuzz.run, seeds: ValueFuzz.seeds),
        FuzzTarget(name: "bson", run: BSONFuzz.runBSON, seeds: BSONFuzz.bsonSeeds),
        FuzzTarget(name: "json", run: BSONFuzz.runJSON, seeds: BSONFuzz.jsonSeeds),
        FuzzTarget(name: "commitlog", run: CommitLogFuzz.run, seeds: CommitLogFuzz.seeds),
        FuzzTarget(name: "mutation", run: MutationFuzz.run, seeds: MutationFuzz.seeds),
        FuzzTarget(name: "manifest", run: ManifestFuzz.run, seeds: ManifestFuzz.seeds),
        FuzzTarget(name: "sstable", run: SSTableFuzz.run, seeds: SSTableFuzz.seeds, sampleCount: 200),
        FuzzTarget(name: "columns", run: ColumnFuzz.run, seeds: ColumnFuzz.seeds),
        FuzzTarget(name: "internode", run: InternodeFuzz.run, seeds: InternodeFuzz.seeds),
        FuzzTarget(name: "records", run: RecordFuzz.run, seeds: RecordFuzz.seeds),
        FuzzTarget(name: "import", run: ImportFuzz.run, seeds: ImportFuzz.seeds),
        FuzzTarget(name: "workbook", run: WorkbookFuzz.run, seeds: WorkbookFuzz.seeds),
        FuzzTarget(name: "cassandra", run: CassandraFuzz.run, seeds: CassandraFuzz.seeds),
        FuzzTarget(name: "shell", run: ShellFuzz.run, seeds: ShellFuzz.seeds),
        FuzzTarget(name: "pipeline", run: PipelineFuzz.run, seeds: PipelineFuzz.seeds),
        FuzzTarget(name: "arguments", run: ArgumentsFuzz.run, seeds: ArgumentsFuzz.seeds, sampleCount: 300),
    ]

    package static func named(_ name: String) -> FuzzTarget? { all.first { $0.name == name } }
}
