// SPDX-License-Identifier: Apache-2.0

package import BSON
package import Environment

/// What filters, expressions and stages know of the command that they run in.
///
/// Every parser, query and stage has a copy, so copies share one object until they are changed.
package struct QueryContext: Sendable {
    private struct Values {
        var collator: (any Collator)?
        var variables: [String: Value] = [:]
        var missingVariables: Set<String> = []
        var isInGroup: Bool = false
        var metadata: Metadata = Metadata()
        var now: Int64
        var clock: (any UpdateClock)?
        var randomBits: @Sendable () -> UInt64
        var request: (any MeteredRequest)?
        var memoryMax: Int = 100 << 20
        var workspace: (any Workspace)?
        var allowsDiskUse: Bool = true
        var pipelineDepth: Int = 0
        var stageCount: Int = 0
    }

    private final class Box: @unchecked Sendable {  // Only a unique one is written.
        var values: Values

        init(_ values: Values) { self.values = values }
    }

    private var box: Box

    package init(now: Int64 = 0, random: @escaping @Sendable () -> UInt64 = { 0 }) {
        box = Box(Values(now: now, randomBits: random))
    }

    private mutating func uniqueBox() -> Box {
        if !isKnownUniquelyReferenced(&box) { box = Box(box.values) }
        return box
    }

    /// Nil compares strings by their bytes.
    package var collator: (any Collator)? {
        get { box.values.collator }
        set { uniqueBox().values.collator = newValue }
    }

    /// The values of `let`, by name.
    package var variables: [String: Value] {
        get { box.values.variables }
        _modify { yield &uniqueBox().values.variables }
    }

    /// The names of variables that are defined, but whose value is missing.
    var missingVariables: Set<String> {
        get { box.values.missingVariables }
        _modify { yield &uniqueBox().values.missingVariables }
    }

    /// Set within `$group`, where MongoDB has other codes for a division by zero.
    var isInGroup: Bool {
        get { box.values.isInGroup }
        set { uniqueBox().values.isInGroup = newValue }
    }

    /// What `$meta` gives.
    var metadata: Metadata {
        get { box.values.metadata }
        set { uniqueBox().values.metadata = newValue }
    }

    /// `$$NOW`, in milliseconds since 1970.
    package var now: Int64 {
        get { box.values.now }
        set { uniqueBox().values.now = newValue }
    }

    /// Without one, `$currentDate` gives `now`, and empty timestamps stay.
    package var clock: (any UpdateClock)? {
        get { box.values.clock }
        set { uniqueBox().values.clock = newValue }
    }

    /// 64 random bits.
    package var randomBits: @Sendable () -> UInt64 {
        get { box.values.randomBits }
        set { uniqueBox().values.randomBits = newValue }
    }

    /// The command, with its deadline and its memory; nil where nothing is limited.
    package var request: (any MeteredRequest)? {
        get { box.values.request }
        set { uniqueBox().values.request = newValue }
    }

    /// The most bytes that a blocking stage may hold.
    package var memoryMax: Int {
        get { box.values.memoryMax }
        set { uniqueBox().values.memoryMax = newValue }
    }

    /// Where sorts and groups spill beyond that; without one they fail.
    package var workspace: (any Workspace)? {
        get { box.values.workspace }
        set { uniqueBox().values.workspace = newValue }
    }

    package var allowsDiskUse: Bool {
        get { box.values.allowsDiskUse }
        set { uniqueBox().values.allowsDiskUse = newValue }
    }

    /// How many pipelines enclose the one being parsed.
    var pipelineDepth: Int {
        get { box.values.pipelineDepth }
        set { uniqueBox().values.pipelineDepth = newValue }
    }

    /// How many stages run at once with the one being parsed.
    ///
    /// The more there are, the less each buffers.
    var stageCount: Int {
        get { box.values.stageCount }
        set { uniqueBox().values.stageCount = newValue }
    }
}
