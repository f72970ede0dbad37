// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// The pipelines whose first stage needs only a count or a few random documents.
extension Pipeline {
    /// The size of a `$sample` of the whole collection.
    package var sampleSize: Int? {
        guard leading.filter?.isEmpty != false, leading.sort == nil, leading.skip == 0, leading.limit == nil else { return nil }
        return (laterStages.first as? SampleStage)?.size
    }

    /// Whether the first stage after the leading ones only counts, as that of drivers' `countDocuments` does.
    package var onlyCounts: Bool { countResult(1) != nil }

    /// Runs a pipeline that `onlyCounts`, given how many documents its leading stages yield.
    package func stream(counted count: Int, access: any CollectionAccess) -> any DocumentStream {
        let results: [Document] = count > 0 ? countResult(count).map { [$0] } ?? [] : []
        return stream(from: laterStages.startIndex + 1, over: ArrayStream(results), access: access)
    }

    private func countResult(_ count: Int) -> Document? {
        if let stage = laterStages.first as? CountStage { return [stage.name: .integer(count)] }
        guard let group = laterStages.first as? GroupStage, let source = group.source?.asDocument, let id = source["_id"],
            id.isNumber || id.type == .null || id.asString?.startsWithDollar == false
        else { return nil }
        let fields: Document = source.settingField("_id", to: nil)
        let counters: [Document] = [["$sum": .int32(1)], ["$count": [:]]]
        guard fields.allSatisfy({ field in counters.contains { $0.array == field.value.asDocument?.array } }) else { return nil }
        return Document([("_id", id)] + fields.map { ($0.name, .integer(count)) })
    }
}
