// SPDX-License-Identifier: Apache-2.0

internal import Model

/// The materialized views that a node has built, as it tells the others by gossip: of each the last eight hexadecimal
/// digits of its storage id.
struct BuiltViews: Sendable, Equatable {
    private static let markSize = 8
    /// What a value of gossip has room for beside the others. Of further views it isn't said that they are built.
    static let countMax = 400

    private let marks: Set<String>

    init(_ views: some Sequence<TableSchema>) { marks = Set(views.prefix(Self.countMax).map(Self.mark)) }

    /// What another node has said.
    init(_ text: String) {
        var marks: Set<String> = []
        var rest = text[...]
        while rest.count >= Self.markSize {
            marks.insert(String(rest.prefix(Self.markSize)))
            rest = rest.dropFirst(Self.markSize)
        }
        self.marks = marks
    }

    var text: String { marks.sorted().joined() }

    func contains(_ view: TableSchema) -> Bool { marks.contains(Self.mark(view)) }

    private static func mark(_ view: TableSchema) -> String {
        TextDigits.padded(String(UInt32(truncatingIfNeeded: view.storageID.low), radix: 16), markSize)
    }
}
