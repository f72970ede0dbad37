// SPDX-License-Identifier: Apache-2.0

internal import Arguments
internal import BSON
internal import Bytes
internal import CQL
internal import Model
internal import TextFormat

/// `tholos sstable schema`.
struct SchemaCommand: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "schema",
        abstract: "Print the CREATE statements of the tables that the files belong to.",
        discussion: """
            It is the schema with which 'query' reads the files: the current one in a data folder, and otherwise the newest \
            that the files hold. A materialized view without its base table is printed as a table. The options and indexes of a \
            collection are comments.

            EXAMPLES
              tholos sstable schema 0000000001.sst
              tholos sstable schema ./data demo.flights
            """
    )

    @OptionGroup var common: SSTableCommand.Common

    func run() throws {
        try TableRun.run(common.paths, isJSON: common.json) { run in
            let known = run.locator.dataFolders.all.flatMap(\.schema.tables) + run.locator.tables
            var printed: Set<String> = []
            for table in run.locator.tables {
                let statements = Self.statements(of: table, among: known)
                if run.isJSON {
                    run.output.line(
                        JSON.object([("table", .text(table.qualifiedName)), ("statements", .array(statements.map(JSON.text)))])
                    )
                    continue
                }
                // Several tables may use one type.
                for statement in statements where printed.insert(statement).inserted {
                    for line in statement.split(separator: "\n", omittingEmptySubsequences: false) { run.output.line(String(line)) }
                    run.output.line("")
                }
            }
        }
    }

    private static func statements(of table: TableSchema, among known: [TableSchema]) -> [String] {
        if let base = known.first(where: { $0.id == table.view?.base }) { return [SchemaText.view(table, of: base)] }
        guard table.collection == nil else { return [([SchemaText.table(table)] + comments(on: table)).joined(separator: "\n")] }
        let indexes = table.declaredIndexes.map { SchemaText.index($0, of: table) }
        return table.userTypes.map { SchemaText.type($0) } + [SchemaText.table(table)] + indexes
    }

    /// The options and indexes of a collection, as `createCollection` and `createIndexes` take them.
    private static func comments(on collection: TableSchema) -> [String] {
        let definition = collection.collection?.withView { try? Document(validating: $0) }
        var options = definition?["options"]?.asDocument ?? Document()
        if collection.keepsInsertionOrder { options = options.merging(["insertionOrder": true]) }
        let indexes = collection.indexes.filter { !$0.isTimeIndex && !$0.isCollatedID }.compactMap(\.specification).filter {
            $0["name"] != "_id_"
        }
        return (options.isEmpty ? [] : ["-- options: " + ExtendedJSON.text(.document(options))])
            + indexes.map { "-- index: " + ExtendedJSON.text(.document($0)) }
    }
}
