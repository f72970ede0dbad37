// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model
internal import Storage

extension ElementSlices {
    /// Each long row is searched for each slice.
    private static var sliceCountMax: Int { 64 }

    /// What a SELECT needs of the collections of which it names only elements or slices; nil if there is none.
    ///
    /// - Parameter filtered: the slots that filters test.
    convenience init?(_ plan: SelectPlan, selectors: [Selector], _ aggregates: [Aggregate], filtered: some Sequence<Int>) {
        guard plan.slots.contains(where: \.type.isMultiCell), plan.table.view == nil, !plan.table.needsFullDecoding else {
            return nil
        }
        var parts: [(slot: Int, part: CollectionPart)] = []
        var whole: [Int] = []
        for selector in selectors { selector.collect(parts: &parts, whole: &whole) }
        for aggregate in aggregates { aggregate.argument?.collect(parts: &parts, whole: &whole) }
        guard !parts.isEmpty, parts.count <= Self.sliceCountMax else { return nil }
        var paths: [UInt32: [Paths]] = [:]
        for (slot, part) in parts {
            if let range = part.paths { paths[plan.slots[slot].id, default: []].append(range) } else { whole.append(slot) }
        }
        for slot in whole + filtered { paths[plan.slots[slot].id] = nil }
        guard !paths.isEmpty else { return nil }
        self.init(paths)
    }
}

extension Selector {
    /// Notes the parts of collections that it names, and the slots that it needs whole.
    fileprivate func collect(parts: inout [(slot: Int, part: CollectionPart)], whole: inout [Int]) {
        switch self {
        case .part(.column(let slot), let part), .partTime(let slot, let part, _): parts.append((slot, part))
        case .column(let slot), .writeTime(let slot), .timeToLive(let slot), .elementWriteTimes(let slot),
            .elementTimesToLive(let slot),
            .maxWriteTime(let slot), .fieldTime(let slot, _, _):
            whole.append(slot)
        case .call(_, let arguments): for argument in arguments { argument.collect(parts: &parts, whole: &whole) }
        case .cast(let inner, _, _), .part(let inner, _), .field(let inner, _): inner.collect(parts: &parts, whole: &whole)
        case .livenessTime, .token, .score, .constant, .aggregate: break
        }
    }
}

extension CollectionPart {
    /// The paths of its cells; nil unless equal keys of its type have equal bytes.
    fileprivate var paths: ElementSlices.Paths? {
        guard type.isMultiCell, let keyType = type.selectedBy else { return nil }
        switch keyType {
        case .tinyint, .smallint, .int, .bigint, .timestamp, .date, .time, .text, .ascii, .blob, .inet, .uuid, .timeuuid: break
        default: return nil
        }
        func path(_ bound: Expression) -> [UInt8]? {
            guard case .constant(let value) = bound, !value.isEmpty else { return nil }
            var writer: ByteWriter = ByteWriter(capacity: 32)
            value.withView { OrderedEncoding.appendPath($0, type: keyType, to: &writer) }
            return writer.array
        }
        // An unknown bound leaves that end open.
        return (from.flatMap(path) ?? [], to.flatMap(path).map { $0 + [0] })
    }
}
