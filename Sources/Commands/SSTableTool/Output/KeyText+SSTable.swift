// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import CQL
internal import Documents
internal import Environment
internal import Model
internal import ShellLanguage
internal import Storage
internal import TextFormat

extension KeyText {
    /// By the schema that a file holds.
    init(_ reader: SSTableReader) { self.init(schema: reader.schema) }

    /// Decodes the partition part of keys; nil if it is malformed.
    func decode(partition: [UInt8]) -> Decoded? { (partition + [Key.staticRow]).withView { try? decode($0) } }

    /// Like `describe`, but a document's key is shown as its `_id`.
    func show(_ key: [UInt8]) -> String {
        guard let decoded = decode(partition: key.withView { Key.partition(of: $0).array }) else { return describe(key) }
        return DocumentID.text(decoded, in: table).map { "_id=" + $0 } ?? claimedValues(decoded).map { "value=" + $0 }
            ?? describe(key)
    }

    /// The JSON members that name a key's partition.
    func partitionMembers(_ key: Decoded) -> [(String, JSON)] {
        [("token", .integer(key.token.value)), ("partition", DumpEntry.json(key.partition))]
            + (DocumentID.text(key, in: table).map { [("_id", .encoded($0))] } ?? [])
    }
}

extension TableSchema {
    /// The partition part of the keys with these values of the partition key; for a collection, with this `_id`.
    func partition(ofArguments values: [String]) throws -> [UInt8] {
        guard collection != nil, !isHiddenFromCQL else { return try partition(of: values) }
        let called: Value? = try Constructors(clock: SystemClock(), random: SystemRandom()).value(ofCall: values[0])
        return try partition(of: [OrderedKey.encode(try called ?? IDText.parse(values[0])).withView(CQLType.hex)])
    }
}
