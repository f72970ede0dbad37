// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Model

/// A list as the changes of one statement leave it, one after the other.
///
/// No change takes time in proportion to the list, and neither does a copy: a statement or batch may have thousands.
struct ListContents {
    /// Which paths held each value before the first change.
    private final class Original {
        private let elements: [RowImage.Element]
        lazy var paths: [[UInt8]: [[UInt8]]] = Dictionary(grouping: elements, by: \.value).mapValues { $0.map(\.path) }

        init(_ elements: [RowImage.Element]) { self.elements = elements }
    }

    private static let chunkSize: Int = 512

    private(set) var count: Int
    /// Values are kept and compared in their padded form.
    private let elementType: CQLType
    private let original: Original
    /// The elements in the order of their paths.
    ///
    /// No chunk is empty.
    private var chunks: [[RowImage.Element]]
    /// The paths to which changes have written each value.
    private var written: [[UInt8]: [[UInt8]]] = [:]
    /// The values whose original paths are removed.
    private var removed: Set<[UInt8]> = []

    /// - Parameter type: the list's.
    init(_ stored: [RowImage.Element], of type: CQLType) {
        let element: CQLType = if case .list(let element, _) = type { element } else { .blob }
        let elements =
            element.hasUserType ? stored.map { RowImage.Element(path: $0.path, value: element.padded($0.value)) } : stored
        elementType = element
        count = elements.count
        original = Original(elements)
        chunks = stride(from: 0, to: count, by: Self.chunkSize).map { Array(elements[$0...].prefix(Self.chunkSize)) }
    }

    /// Nil if the list is shorter.
    func path(at index: Int) -> [UInt8]? {
        var rest: Int = index
        for chunk in chunks.indices where rest >= 0 {
            if rest < chunks[chunk].count { return chunks[chunk][rest].path }
            rest -= chunks[chunk].count
        }
        return nil
    }

    /// The paths that hold any of the values, in order.
    ///
    /// The caller removes them.
    mutating func pathsToRemove(_ values: [ByteView]) throws(CQLError) -> [[UInt8]] {
        var found: Set<[UInt8]> = []
        for view in values {
            let value: [UInt8] = elementType.padded(view.array)
            let first: [[UInt8]] = removed.insert(value).inserted ? original.paths[value] ?? [] : []
            let paths: [[UInt8]] = first + (written.removeValue(forKey: value) ?? [])
            try charge(16 + value.count / 8 + 32 * paths.count)
            for path in paths {
                if case (let chunk, let place, true)? = locate(path), chunks[chunk][place].value == value { found.insert(path) }
            }
        }
        return try found.meteredSorted { $0.lexicographicallyPrecedes($1) }
    }

    /// Applies the cells of a change.
    mutating func put(_ cells: [Cell]) throws(CQLError) {
        for cell in cells {
            try charge(32 + chunks.count / 16)
            if cell.flags.contains(.collectionDeletion) {
                self = ListContents([], of: .list(elementType, frozen: false))
                continue
            }
            let path: [UInt8] = cell.path.array
            if case (let chunk, let place, true)? = locate(path) {
                chunks[chunk].remove(at: place)
                if chunks[chunk].isEmpty { chunks.remove(at: chunk) }
                count -= 1
            }
            if cell.flags.hasValue { insert(RowImage.Element(path: path, value: elementType.padded(cell.value.array))) }
        }
    }

    private mutating func insert(_ element: RowImage.Element) {
        count += 1
        written[element.value, default: []].append(element.path)
        guard let (chunk, place, _) = locate(element.path) else { return chunks.append([element]) }
        chunks[chunk].insert(element, at: place)
        guard chunks[chunk].count > 2 * Self.chunkSize else { return }
        chunks.insert(Array(chunks[chunk][Self.chunkSize...]), at: chunk + 1)
        chunks[chunk].removeSubrange(Self.chunkSize...)
    }

    /// Where a path is or belongs; nil if the list is empty.
    private func locate(_ path: [UInt8]) -> (chunk: Int, place: Int, isThere: Bool)? {
        guard !chunks.isEmpty else { return nil }
        let chunk: Int = max(chunks.prefixCount { !path.lexicographicallyPrecedes($0[0].path) } - 1, 0)
        let place: Int = chunks[chunk].prefixCount { $0.path.lexicographicallyPrecedes(path) }
        return (chunk, place, place < chunks[chunk].count && chunks[chunk][place].path == path)
    }
}
