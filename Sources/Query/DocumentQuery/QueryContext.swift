// SPDX-License-Identifier: Apache-2.0

package import BSON
package import Environment

/// What filters, expressions and stages know of the command that they run in.
package struct QueryContext: Sendable {
    /// Nil compares strings by their bytes.
    package var collator: (any Collator)?
    /// The values of `let`, by name.
    package var variables: [String: Value] = [:]
    /// The names of variables that are defined, but whose value is missing.
    var missingVariables: Set<String> = []
    /// Set within `$group`, where MongoDB has other codes for a division by zero.
    var isInGroup: Bool = false
    /// What `$meta` gives.
    var metadata = Metadata()
    /// `$$NOW` and `$currentDate`, in milliseconds since 1970.
    package var now: Int64
    /// 64 random bits.
    package var randomBits: @Sendable () -> UInt64
    /// The command, with its deadline and its memory; nil where nothing is limited.
    package var request: (any MeteredRequest)?
    /// The most bytes that a blocking stage may hold.
    package var memoryMax = 100 << 20
    /// Where sorts and groups spill beyond that; without one they fail.
    package var workspace: (any Workspace)?
    package var allowsDiskUse = true
    /// How many pipelines enclose the one being parsed.
    var pipelineDepth = 0
    /// How many stages run at once with the one being parsed.
    ///
    /// The more there are, the less each buffers.
    var stageCount: Int = 0

    package init(now: Int64 = 0, random: @escaping @Sendable () -> UInt64 = { 0 }) {
        self.now = now
        randomBits = random
    }
}
