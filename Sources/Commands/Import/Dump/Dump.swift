// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Environment
internal import ToolSupport

/// The output of mongodump.
protocol Dump {
    var contents: DumpContents { get }

    /// Gets a batch, and the share of the dump that is read with it; nil for a pipe.
    typealias Visit = (CollectionName, [Document], _ share: Double?) async throws -> Void

    /// Passes on the documents of these collections in batches, each collection's in order.
    func read(_ names: Set<CollectionName>, _ body: Visit) async throws
}

/// All of a dump but its documents.
struct DumpContents {
    var definitions: [CollectionDefinition] = []
    var accounts: Accounts = Accounts()
    var hasOplog: Bool = false
    /// Whether the documents can be read only once.
    var isPipe: Bool = false
    /// Collections that have metadata, but no file of documents.
    var incomplete: [CollectionName] = []
    var warnings: [String] = []

    static func holdsAccounts(_ name: CollectionName) -> Bool {
        ["system.users", "system.roles"].contains { name == CollectionName("admin", $0) || name.collection == "$admin.\($0)" }
    }

    /// Parses a collection's metadata. It has the true name where that of the file is shortened, or may have + for a space.
    static func definition(
        of name: CollectionName,
        metadata text: [UInt8],
        path: String
    ) throws(ImportError) -> CollectionDefinition {
        let parsed: Value
        do { parsed = try ExtendedJSON.parse(text) } catch { throw .usage("\(path) is damaged: \(error.message)") }
        guard let fields = LegacyRegex.restored(in: parsed).asDocument, let options = (fields["options"] ?? [:]).asDocument,
            let indexes = (fields["indexes"] ?? []).asArray, indexes.allSatisfy({ $0.type == .document })
        else { throw .usage("\(path) is damaged: expected an object with options and indexes") }
        let isAmbiguous: Bool = name.collection.contains { $0 == "$" || $0 == "+" } && !name.isInternal
        let collection: String = isAmbiguous ? fields["collectionName"]?.asString ?? name.collection : name.collection
        return CollectionDefinition(
            CollectionName(name.database, collection),
            options: options,
            indexes: fields.documents("indexes")
        )
    }
}

/// Reads runs of BSON documents from a file or pipe of a dump, which may be compressed.
struct DumpReader {
    let window: InputWindow

    static func bytes(at path: String, _ environment: Environment) throws(ImportError) -> InputBytes {
        let bytes: InputBytes = try InputBytes(path: path, environment: environment, interruption: .bySignal)
        // The size of a document can look like the start of a compressed file.
        guard !path.hasSuffix(".bson"), let packing = Packing(head: try bytes.head(environment)), packing != .zip else {
            return bytes
        }
        return bytes.converted(by: packing.unpacking)
    }

    init(_ source: any ByteSource) throws(ImportError) { window = try InputWindow(source, offset: 0) }

    func damage(_ reason: String) -> ImportError {
        .failure("\(window.source.name) is damaged after byte \(window.offset): \(reason)")
    }

    /// The next documents; nil at the end of the input, and before an archive's terminator.
    func next(countMax: Int = 1000) throws(ImportError) -> [Document]? {
        var (length, count): (Int, Int) = (0, 0)
        while count < countMax, length < 1 << 20, try window.has(length + 1) {
            guard try window.has(length + 4) else { throw damage("it ends inside a document") }
            let size: Int = Int(window.bytes.loadLittleEndian(length, as: Int32.self))
            if size == -1 { break }
            guard (5...Document.sizeMax + (16 << 10)).contains(size) else { throw damage("a document has the size \(size)") }
            guard try window.has(length + size) else { throw damage("it ends inside a document") }
            (length, count) = (length + size, count + 1)
        }
        guard count > 0 else { return nil }
        defer { window.consume(length) }
        do { return try Document.sequence(validating: window.bytes.prefix(length)) } catch { throw damage(error.message) }
    }

    /// Call it when `next` has returned nil.
    func finish(isTerminated: Bool) throws(ImportError) {
        guard try window.has(4) == isTerminated else {
            throw damage(isTerminated ? "it ends too early" : "a document has the size -1")
        }
        if isTerminated { window.consume(4) }
    }
}
