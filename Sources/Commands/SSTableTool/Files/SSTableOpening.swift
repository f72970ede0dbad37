// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Model
internal import Storage
internal import TextFormat

/// Opens files for reports, and reports those that can't be opened.
struct SSTableOpening {
    let fileSystem: any FileSystem
    let output: ReportOutput
    let isJSON: Bool

    /// The open file; nil when it can't be read, which is then reported.
    ///
    /// A file that a running node has removed since it was listed is passed over without a word.
    func open(_ path: String, isSound: inout Bool) -> SSTableReader? {
        do throws(StorageError) {
            return try SSTableReader.open(fileSystem: fileSystem, path: path)
        } catch {
            if case .file(let file) = error, file.reason == .notFound { return nil }
            isSound = false
            report(path, error)
            return nil
        }
    }

    /// Reports a problem with a file.
    func report(_ path: String, _ error: StorageError) {
        if isJSON {
            output.line(JSON.object([("file", .text(path)), ("error", error.json)]))
        } else {
            output.line("\(path): " + LostKeys.withoutPrefixes(error.description))
        }
    }
}

extension StorageError {
    /// What is wrong in a file that is named already.
    var finding: String {
        guard case .corruption(let error) = self else { return "\(self)" }
        return "offset \(error.offset), \(error.length) bytes: expected \(error.expected), found \(error.found)"
    }

    /// The error with its parts.
    var json: JSON {
        switch self {
        case .corruption(let error):
            var members: [(String, JSON)] = [
                ("kind", .text("damage")), ("offset", .count(error.offset)),
                ("length", .count(error.length)), ("expected", .text(error.expected)),
                ("found", .text(error.found)), ("advice", .text(error.advice)),
            ]
            if let keys = error.keys {
                members.append(("firstKey", .text(TextDigits.hexadecimal(keys.first))))
                members.append(("lastKey", .text(TextDigits.hexadecimal(keys.last))))
            }
            return .object(members)
        case .unsupported(let error):
            return .object([("kind", .text("unsupported")), ("message", .text(error.description))])
        default: return .object([("kind", .text("file")), ("message", .text(description))])
        }
    }
}
