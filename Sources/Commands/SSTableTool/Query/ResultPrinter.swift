// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Model
internal import TextFormat

/// Prints the pages of a result as the shell does: a table, or one JSON object per row.
struct ResultPrinter {
    private let output: ReportOutput
    private let isJSON: Bool
    private var layout: TableLayout?
    private var rowCount: Int = 0

    init(_ output: ReportOutput, isJSON: Bool) {
        self.output = output
        self.isJSON = isJSON
    }

    mutating func add(_ page: RowsResult) {
        let columns: [ColumnSpecification] = page.metadata.columns.columns
        let rows: [[[UInt8]?]] = page.arrays
        rowCount += rows.count
        guard !isJSON else {
            for row in rows { output.line(.object(zip(columns, row).map { ($0.name, .encoded(ValueText.json($1, $0.type))) })) }
            return
        }
        // An empty page with more to come would fix the column widths too early.
        guard !rows.isEmpty || page.metadata.pagingState == nil else { return }
        let needsHeader: Bool = layout == nil
        layout = layout ?? TableLayout(header: columns.map { .init(ValueText.escaped($0.name), .plain) }, colour: false)
        let text: String? = layout?.page(
            rows.map { row in zip(columns, row).map { ValueText.cell($1, $0.type, colour: false) } },
            withHeader: needsHeader
        )
        for line in text?.utf8.split(separator: 0x0A) ?? [] { output.line(String(decoding: line, as: UTF8.self)) }
    }

    func finish() {
        guard !isJSON else { return }
        output.line("")
        output.line("(\(rowCount) rows)")
    }
}
