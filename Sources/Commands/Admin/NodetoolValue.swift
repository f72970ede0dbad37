// SPDX-License-Identifier: Apache-2.0

import Foundation

/// A value of nodetool's statistics, which its `-F json` writes otherwise than its text.
enum NodetoolValue: Encodable {
    case count(Int)
    case bytes(Int)
    /// Null in JSON if it isn't known.
    case number(Double?)
    /// A string in JSON: `0.100`, or `NaN`.
    case milliseconds(Double?)
    case group([String: NodetoolValue])

    func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        switch self {
        case .count(let number), .bytes(let number): try container.encode(number)
        case .number(let number):
            if let number { try container.encode(number) } else { try container.encodeNil() }
        case .milliseconds(let time): try container.encode(Self.text(milliseconds: time))
        case .group(let values): try container.encode(values)
        }
    }

    /// What it is ordered by: what isn't known is the least.
    var size: Double {
        switch self {
        case .count(let number), .bytes(let number): Double(number)
        case .number(let number), .milliseconds(let number): number ?? -1
        case .group: 0
        }
    }

    static func text(milliseconds: Double?) -> String {
        milliseconds.map { AnswerText.decimal($0, places: 3) } ?? "NaN"
    }

    /// The object of these values, on lines of its own.
    static func json(_ values: [String: NodetoolValue]) -> String {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.prettyPrinted, .sortedKeys]
        let bytes = (try? encoder.encode(values)).map { Array($0) } ?? []
        return String(decoding: bytes, as: UTF8.self) + "\n"
    }
}
