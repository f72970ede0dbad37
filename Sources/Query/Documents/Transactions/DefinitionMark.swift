// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Model

/// Says that options or indexes of a collection belong to a transaction whose outcome is open (docs/formats/documents.md).
struct DefinitionMark: Equatable, Sendable {
    static let key: String = "transaction"

    let transaction: RetryID
    /// The indexes from this id on are the transaction's.
    let firstIndex: UInt32
    let ownsOptions: Bool
    /// When the commit began, in milliseconds since 1970.
    var commitTime: Int64 = 0
    /// The database that decides the outcome; nil before the commit.
    var home: String?

    var text: String {
        "\(transaction.session) \(transaction.number) \(firstIndex) \(ownsOptions) \(commitTime)" + (home.map { " " + $0 } ?? "")
    }
}

extension TableSchema {
    private static let leftoverKey: String = "leftover"

    var definitionMark: DefinitionMark? {
        guard let text = options.extensions[DefinitionMark.key], isVisibleCollection else { return nil }
        let parts = text.utf8.split(separator: UInt8(ascii: " "), maxSplits: 5).map { String(decoding: $0, as: UTF8.self) }
        guard parts.count >= 5, let session = UUID(parts[0]), let number = Int64(parts[1]), let firstIndex = UInt32(parts[2]),
            let ownsOptions = Bool(parts[3]), let time = Int64(parts[4])
        else { return nil }
        let id = RetryID(session: session, number: number)
        let home = parts.dropFirst(5).first
        return DefinitionMark(transaction: id, firstIndex: firstIndex, ownsOptions: ownsOptions, commitTime: time, home: home)
    }

    /// Whether an aborted transaction has left the collection, and nobody has defined it since.
    var isLeftover: Bool {
        options.extensions[Self.leftoverKey] != nil && indexes.count == 1 && CollectionTables.options(of: self).isEmpty
    }

    func marking(definitions mark: DefinitionMark?, isLeftover: Bool = false) -> TableSchema {
        var marked = options
        marked.extensions[DefinitionMark.key] = mark?.text
        marked.extensions[Self.leftoverKey] = isLeftover ? "true" : nil
        return changing(options: marked)
    }
}
