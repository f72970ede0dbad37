// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQL
internal import Model

/// A value, an element of a collection or a field of a user type, with its own write time.
struct ComparedCell: Sendable {
    /// A set's element, a map's key, or the position in a user type; empty for a whole value and in a list.
    var path: [UInt8] = []
    var value: [UInt8] = []
    /// Nil if the cluster tells neither it nor the TTL.
    var time: Int64?
    /// The seconds that are left; 0 if it does not expire.
    var timeToLive: Int32 = 0

    var content: [[UInt8]] { [path, value] }

    /// - Parameter drift: by how many seconds this TTL may exceed the other for the same expiry.
    func expires(
        with other: Self,
        _ drift: ClosedRange<Int> = -RowComparison.expiryTolerance...RowComparison.expiryTolerance
    ) -> Bool {
        (timeToLive == 0) == (other.timeToLive == 0) && (timeToLive == 0 || drift.contains(Int(timeToLive) - Int(other.timeToLive)))
    }
}

extension ClusterCatalog.Column {
    /// Whether Tholos may return other bytes than Cassandra for the same write.
    ///
    /// It sorts sets and maps. In keys and in the elements of sets, it also adds the fields that a user type has gained since.
    var mayChangeWhenStored: Bool { type.isCollection || type.fieldTypes != nil || type.sorter != nil }

    /// Takes a value apart into its cells, in the form and the order that Tholos gives them; nil if one lacks its write time.
    func cells(of value: [UInt8]?, _ stamps: (times: [UInt8]?, lifetimes: [UInt8]?)?) -> [ComparedCell]? {
        guard let value else { return [] }
        var cells =
            hasElements ? elements(of: value) : [ComparedCell(value: kind == .clustering ? type.asKey(value) : type.sorted(value))]
        if let stamps {
            let times = hasElements ? Self.fields(of: stamps.times ?? [], from: 4) : [stamps.times]
            let lifetimes = hasElements ? Self.fields(of: stamps.lifetimes ?? [], from: 4) : [stamps.lifetimes]
            for index in cells.indices where cells[index] != nil {
                guard let time = times.dropFirst(index).first??.withView({ Int64(cql: $0) }) else { return nil }
                cells[index]?.time = time
                cells[index]?.timeToLive = lifetimes.dropFirst(index).first??.withView { Int32(cql: $0) }.map { max(1, $0) } ?? 0
            }
        }
        guard hasElements, let pathType = type.pathType else { return cells.compactMap(\.self) }
        // Sorting within the elements can change their order, and can make two of them one.
        let unique = Dictionary(cells.compactMap(\.self).map { (slot(of: $0), $0) }) { $0.time ?? .min > $1.time ?? .min ? $0 : $1 }
        return unique.values.sorted { first, second in
            first.path.withView { left in second.path.withView { pathType.compare(left, $0) < 0 } }
        }
    }

    /// The same for two cells of which one overwrites the other, and for all elements of a list.
    func slot(of cell: ComparedCell) -> [UInt8] {
        guard hasElements, let pathType = type.pathType, pathType.hasDecimal else { return cell.path }
        return cell.path.withView(pathType.canonical)
    }

    /// A null field keeps its place, as it does among the write times.
    private func elements(of value: [UInt8]) -> [ComparedCell?] {
        let parts = Self.fields(of: value, from: type.isUserDefined ? 0 : 4)
        switch type {
        case .set(let element, _): return parts.map { ComparedCell(path: element.asKey($0 ?? [])) }
        case .list(let element, _): return parts.map { ComparedCell(value: element.sorted($0 ?? [])) }
        case .map(let key, let mapped, _):
            return stride(from: 1, to: parts.count, by: 2).map {
                ComparedCell(path: key.asKey(parts[$0 - 1] ?? []), value: mapped.sorted(parts[$0] ?? []))
            }
        default:
            let types = type.fieldTypes ?? []
            return parts.enumerated().map { place, part in
                part.map {
                    ComparedCell(path: UserType.path(ofField: place), value: place < types.count ? types[place].sorted($0) : $0)
                }
            }
        }
    }

    private static func fields(of value: [UInt8], from offset: Int) -> [[UInt8]?] {
        value.withView { view in
            var reader = ElementReader(tuple: view.dropFirst(min(offset, view.count)))
            var fields: [[UInt8]?] = []
            while !reader.isAtEnd { fields.append(reader.nextField()?.array) }
            return fields
        }
    }
}

extension CQLType {
    /// The value with its sets and maps in the order of a bound value.
    func sorted(_ value: [UInt8]) -> [UInt8] { sorter.map { value.withView($0) } ?? value }

    /// The value as Tholos returns it from a key. Only one with a decimal keeps its written form there.
    func asKey(_ value: [UInt8]) -> [UInt8] {
        let sorted = sorted(value)
        return hasDecimal || sorted.withView(validate) != nil ? sorted : sorted.withView(canonical)
    }
}
