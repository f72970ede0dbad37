// SPDX-License-Identifier: Apache-2.0

extension ImportJob {
    /// Refuses an option that applies to none of the files.
    func checkOptions(against all: [InputFile]) throws(ImportError) {
        // A reject file is imported with the options of all files that its records may have come from.
        let files = all.filter { !$0.isRejectFile && !$0.isBlank }
        guard let file = files.first else { return }
        func refuse(_ given: KeyValuePairs<String, Bool>, isFor formats: String) throws(ImportError) {
            guard let option = given.first(where: \.value)?.key else { return }
            let format = file.header != nil ? "CSV" : file.format == .bson ? "BSON" : "JSON"
            throw .usage("\(option) is for \(formats), but \(file.path) is read as \(format)")
        }
        if !files.contains(where: { $0.format == .ndjson }) { try refuse(["--array": options.arrayPath != nil], isFor: "JSON") }
        guard files.allSatisfy({ $0.header == nil }) else { return }
        try refuse(
            [
                "--columns": options.columns != nil, "--delimiter": options.delimiter != nil, "--quote": options.quote != nil,
                "--escape": options.escape != nil, "--trim": options.trims == true, "--no-trim": options.trims == false,
            ],
            isFor: "CSV"
        )
        guard options.isDocuments else { return }
        try refuse(["--dialect": options.values.dialect != nil], isFor: "CSV")
        if !options.fieldTypes.contains(where: \.type.isNumeric) {
            try refuse(["--decimal": options.values.decimal != nil], isFor: "CSV, and for strings that --type makes numbers")
        }
        guard files.allSatisfy({ $0.format == .bson }) else { return }
        try refuse(["--encoding": options.encoding != nil, "--skip": options.skipLines != nil], isFor: "CSV and JSON")
    }
}
