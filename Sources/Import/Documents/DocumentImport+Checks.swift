// SPDX-License-Identifier: Apache-2.0

internal import BSON

extension DocumentImport {
    /// Refuses a bad header in any file, and options that would have no effect, before anything is dropped or written.
    ///
    /// - Returns: the readers of the pipes, which cannot be opened again.
    static func check(_ files: [InputFile], _ job: ImportJob, isResumed: Bool) throws(ImportError) -> [Int: any DocumentReader] {
        let (options, values) = (job.options, job.options.values)
        if options.drop, let file = files.first(where: \.isRejectFile) {
            throw .usage("\(file.path) is a reject file, so --drop would delete the documents of the first import; omit --drop")
        }
        try checkFieldNames(in: files.filter { $0.header == nil && !$0.isRejectFile && !$0.isBlank }, job)
        var pipes: [Int: any DocumentReader] = [:]
        var hasDates = options.fieldTypes.contains { $0.type == .date }
        for (index, file) in files.enumerated() {
            // Rows rarely have an _id, so a second run with the right encoding would store the others twice.
            if !isResumed, file.header != nil, let line = file.undecodedLine {
                throw .usage(
                    "\(file.path): line \(line) is not UTF-8; name the file's encoding, such as --encoding windows-1252 "
                        + "(utf-8 rejects such records)"
                )
            }
            let infersTypes = file.isPipe || (!hasDates && !values.dateFormats.isEmpty)
            let reader = try reader(of: file, job, at: ImportPosition(), infersTypes: infersTypes)
            if (reader as? CSVDocumentReader)?.types.contains(.date) == true { hasDates = true }
            if file.isPipe { pipes[index] = reader }
        }
        if let option = values.timeOption, !hasDates {
            throw .usage("\(option) has no effect, because no field is read as a date; name one with --type FIELD=date")
        }
        return pipes
    }

    /// Looks for the fields of `--type` and `--map` in the first documents. Larger inputs get a warning at their end instead.
    private static func checkFieldNames(in files: [InputFile], _ job: ImportJob) throws(ImportError) {
        let rules = try FieldRules(job)
        var sizeLeft = CSVDocumentReader.sampleSizeMax
        for file in files where !rules.unused.isEmpty {
            let reader = try reader(of: file, job, at: ImportPosition(), again: true)
            while !rules.unused.isEmpty, var record = try reader.next() {
                rules.apply(to: &record, number: file.rowNumber)
                guard reader.offset < sizeLeft, case .success = record.content else { return }
            }
            sizeLeft -= reader.offset
        }
        guard !files.isEmpty, let (path, option) = rules.unused.min(by: <) else { return }
        throw .usage("\(option): no document has the field \(ExtendedJSON.quoted(path))")
    }
}
