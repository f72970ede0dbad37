// SPDX-License-Identifier: Apache-2.0

package import Arguments

/// `tholos bench`: programs that measure what the layers below the network cost.
///
/// One file a subcommand; `BenchNode` opens an engine for them, `Stopwatch` and `Latencies` measure,
/// `BenchOutput` writes.
package struct BenchCommand: AsyncParsableCommand {
    package static let configuration = CommandConfiguration(
        commandName: "bench",
        abstract: "Measure the engine on this machine, and the client's routing in virtual time.",
        discussion: """
            A subcommand with --dir makes its own data in that folder and leaves it there.

            EXAMPLES
              tholos bench engine --dir ./bench-data
              tholos bench engine --dir ./bench --keys 1000000 --only fillrandom,readrandom
            """,
        subcommands: [EngineBench.self, PartitionsBench.self, CompactionBench.self, FormatsBench.self, RoutingBench.self]
    )

    package init() {}

    /// What an option such as `--only a,b` names, in its order.
    ///
    /// - Throws: `ValidationError` for a name that there isn't in `all`.
    static func chosen<Choice>(
        _ only: String,
        of all: [Choice],
        by name: (Choice) -> String
    ) throws -> [Choice] {
        try only.split(separator: ",").map { word in
            guard let found = all.first(where: { name($0) == word }) else {
                throw ValidationError(
                    "--only names \(word); there are \(all.map(name).joined(separator: ", "))"
                )
            }
            return found
        }
    }
}
