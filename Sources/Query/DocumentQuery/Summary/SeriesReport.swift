// SPDX-License-Identifier: Apache-2.0

internal import BSON
package import Bytes

/// A filter and a fold that can take the entries of a summary instead of its measurements.
///
/// That needs all measurements of an entry to match if its sample does, and to belong to the sample's group.
package struct SeriesReport: Sendable {
    /// What an accumulator takes of an entry.
    enum Input<Field: Sendable>: Sendable {
        /// A number for each measurement.
        case constant(Int32)
        case sum(Field)
        case extremes(Field)
        /// The earliest and the latest time.
        case times
        /// Its argument in the sample, once.
        case sample
        /// No measurement has its field.
        case nothing
    }

    /// How to read one summary.
    package struct Reading {
        package let pages: Range<Int>
        /// With the places of the fields in the outline.
        let inputs: [Input<Int>]
        fileprivate let fieldCount: Int

        package func nextEntry(_ page: inout ByteReader) throws(MalformedBytes) -> SummaryEntry {
            try SummaryEntry(from: &page, fieldCount: fieldCount)
        }
    }

    /// A larger filter is not looked at.
    private static let filterSizeMax: Int = 16 << 10

    /// The times at which a comparison of the filter changes its result: it has one before each, and another from then on.
    private var cuts: [Int64] = []
    /// Those of the time in the group's key.
    private var bins: [DateBins] = []
    private var inputs: [Input<[UInt8]>] = []

    /// Nil if the report needs the measurements themselves.
    package init?(_ filter: Filter, _ fold: GroupFold, _ fields: SeriesFields) {
        guard !fold.hasEarlierStages, filter.source.size <= Self.filterSizeMax, addCuts(of: filter.source, fields) else {
            return nil
        }
        guard let stage = fold.stage else {
            guard fold.source?.asString.map(Self.topLevelName) == fields.source else { return nil }
            return
        }
        guard stage.key.isConstant || !stage.keyPaths.isEmpty else { return nil }
        for (path, bin) in zip(stage.keyPaths, stage.keyBins) where path.topLevelName != fields.source {
            guard let bin, path.isTopLevel, path.topLevelName == fields.time else { return nil }
            bins.append(bin)
        }
        for definition in stage.fields.definitions {
            guard let input = Self.input(of: definition, fields) else { return nil }
            inputs.append(input)
        }
    }

    private static func topLevelName(of path: String) -> [UInt8] { Array(path.utf8.prefix { $0 != UInt8(ascii: ".") }) }

    /// False unless the filter only tests the source, and compares the time with dates.
    private mutating func addCuts(of filter: Document, _ fields: SeriesFields) -> Bool {
        for field in filter where field.name != "$comment" {
            if ["$and", "$or", "$nor"].contains(field.name) {
                for branch in field.container ?? Document() {
                    guard let branch = branch.subdocument, addCuts(of: branch, fields) else { return false }
                }
            } else if Array(field.name.utf8) == fields.time {
                guard let conditions = field.subdocument, !conditions.isEmpty else { return false }
                for condition in conditions {
                    guard case .date(let time) = condition.value, time < .max else { return false }
                    switch condition.name {
                    case "$gte", "$lt": cuts.append(time)
                    case "$gt", "$lte": cuts.append(time + 1)
                    default: return false
                    }
                }
            } else if field.name.startsWithDollar || Self.topLevelName(of: field.name) != fields.source {
                return false
            }
        }
        return true
    }

    private static func input(of definition: AccumulatorDefinition, _ fields: SeriesFields) -> Input<[UInt8]>? {
        guard let accumulator = try? definition.make(.null) else { return nil }
        let (isSum, isExtreme): (Bool, Bool) = (accumulator is SumAccumulator, accumulator is ExtremeAccumulator)
        if isSum, case .int32(let number) = definition.argument.constant { return .constant(number) }
        guard let path = definition.argument.plainPath, case let name = path.topLevelName else { return nil }
        if name == fields.source {
            return isExtreme || accumulator.retention == .first || accumulator.retention == .distinct ? .sample : nil
        }
        guard path.isTopLevel, name != Array("_id".utf8) else { return nil }
        if name == fields.time { return isExtreme ? .times : nil }
        return isSum ? .sum(name) : isExtreme ? .extremes(name) : nil
    }

    /// Nil if the summary with this encoded outline cannot give what its measurements would.
    package func reading(of bytes: [UInt8]) -> Reading? {
        guard let outline = bytes.withView({ try? SeriesOutline.decode($0) }),
            let level = outline.levels.first(where: { $0.pages.isEmpty || keepsEntriesWhole(of: $0.window, outline) })
        else { return nil }
        var placed: [Input<Int>] = []
        for input in inputs {
            switch input {
            case .constant(let number): placed.append(.constant(number))
            case .times: placed.append(.times)
            case .sample: placed.append(.sample)
            case .nothing: placed.append(.nothing)
            case .sum(let name), .extremes(let name):
                let place: Int? = outline.fields.firstIndex { $0.name == name }
                guard place.map({ outline.fields[$0].isNumeric }) ?? outline.isComplete else { return nil }
                if case .sum = input {
                    placed.append(place.map { .sum($0) } ?? .nothing)
                } else {
                    placed.append(place.map { .extremes($0) } ?? .nothing)
                }
            }
        }
        return Reading(pages: level.pages, inputs: placed, fieldCount: outline.fields.count)
    }

    /// Whether neither the filter nor the key can tell two times of an entry apart.
    private func keepsEntriesWhole(of window: Int64, _ outline: SeriesOutline) -> Bool {
        cuts.allSatisfy { $0 <= outline.first || $0 > outline.last || window > 0 && $0.isMultiple(of: window) }
            && bins.allSatisfy { $0.hasOneBin(from: outline.first, through: outline.last) || $0.consist(ofWindows: window) }
    }
}
