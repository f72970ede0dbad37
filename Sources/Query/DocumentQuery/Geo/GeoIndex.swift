// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import CSphere

/// The geospatial part of an index: how it finds the locations of a document, and which cells stand for them.
enum GeoIndex: Sendable {
    /// `2dsphere`.
    case globe
    /// `2d`: a square in which both coordinates have this range.
    case plane(ClosedRange<Double>)

    private static let storedCellsMax: Int = 8
    private static let queryCellsMax: Int = 24

    var isGlobe: Bool { if case .globe = self { true } else { false } }

    /// The locations at a path, each with the value that it was read from.
    ///
    /// Throws if one cannot be indexed.
    func locations(
        at path: QueryPath,
        in document: Document,
        limits: ShapeLimits? = nil
    ) throws(DocumentError) -> [(geometry: Geometry, source: Field)] {
        var found: [(geometry: Geometry, source: Field)] = []
        var fields: [Field] = []
        path.appendFields(in: document, to: &fields)
        for field in fields where field.container?.isEmpty != true {
            try charge(32)
            try allocate(256)
            guard case .plane(let range) = self else {
                if field.type != .null, field.type != .undefined {
                    found.append((try Self.geometry(field, at: path, limits), field))
                }
                continue
            }
            guard let values = field.container else { continue }
            try charge(values.size)
            try allocate(8 * values.size)
            for pair in values.first?.type.isNumber == true ? [field] : Array(values) where pair.container?.isEmpty != true {
                found.append((.point(try Self.position(pair, in: range, at: path)), pair))
            }
        }
        return found
    }

    /// A point is stored as its leaf cell, and any other shape as a covering.
    func cells(of geometry: Geometry) -> [Cell] {
        switch (self, geometry) {
        case (.globe, .point(let position)): [Cell(id: sphere_leaf_cell(position))]
        case (.plane(let range), .point(let position)): [Self.leaf(of: position, in: range)]
        case (_, .shape(let shape)): Cell.covering(from: Cell.roots, limit: Self.storedCellsMax, shape.overlap)
        }
    }

    /// The stored cells of all locations that may touch a region; nil if this kind of index cannot serve it.
    ///
    /// - Parameter hole: a part of the region that is not needed.
    func bounds(of region: Region, without hole: Region? = nil) -> ValueBounds? {
        guard let outer = overlap(with: region, margin: 1) else { return nil }
        let inner = hole.flatMap { overlap(with: $0, margin: -1) }
        let cells = Cell.covering(from: Cell.roots.prefix(isGlobe ? 6 : 1), limit: Self.queryCellsMax) { cell in
            let (overlap, excluded) = (outer(cell), inner?(cell) ?? .outside)
            return overlap == .outside || excluded == .inside ? .outside : excluded == .partly ? .partly : overlap
        }
        return Cell.bounds(of: cells, includesAncestors: isGlobe)
    }

    /// - Parameter margin: 1 makes the region slightly larger against rounding, and -1 smaller.
    private func overlap(with region: Region, margin: Double) -> ((Cell) -> Cell.Overlap)? {
        switch (self, region) {
        case (.globe, .cap(let center, let radians, _)):
            return GlobeShape(around: center, radians: max(radians + margin * 1e-7, 0)).overlap
        case (.globe, .geometry(.shape(let shape))): return shape.overlap
        case (.globe, .geometry(.point(let position))):
            let leaf = sphere_leaf_cell(position)
            return { (leaf ^ $0.id) >> ($0.id.trailingZeroBitCount + 1) == 0 ? .partly : .outside }
        case (.globe, _), (.plane, .geometry): return nil
        case (.plane(let range), .circle(let center, let radius)):
            return { Self.square(of: $0, in: range).overlap(withCircle: center, radius: radius * (1 + margin * 1e-9)) }
        case (.plane(let range), _):
            guard margin > 0, let box = region.boundingBox else { return nil }
            return { Self.square(of: $0, in: range).overlap(with: box) }
        }
    }

    private static func geometry(_ field: Field, at path: QueryPath, _ limits: ShapeLimits?) throws(DocumentError) -> Geometry {
        do {
            let geometry = try Geometry(field, isStored: true, limits: limits)
            if case .point(let position) = geometry { _ = try position.onGlobe() }
            return geometry
        } catch {
            // Applications look for this wording.
            throw DocumentError(16755, "Can't extract geo keys from \(path.text.excerpt): \(error.message)")
        }
    }

    private static func position(_ pair: Field, in range: ClosedRange<Double>, at path: QueryPath) throws(DocumentError) -> Position
    {
        var values = pair.container?.makeIterator()
        if let x = values?.next()?.value.asDouble, let y = values?.next()?.value.asDouble, range.contains(x), range.contains(y) {
            return Position(x: x, y: y)
        }
        let numbers = pair.container?.prefix(2).map(\.value.asDouble)
        let code: ErrorCode = numbers.map { $0.count < 2 ? 13068 : $0.contains(nil) ? 13026 : 13027 } ?? 16804
        let expectation = "pairs of coordinates from \(range.lowerBound) to \(range.upperBound)"
        throw DocumentError(code, "the 2d index on \(path.text.excerpt)", needs: expectation, got: pair.value)
    }

    /// The bits of the two coordinates alternate, x first.
    private static func leaf(of position: Position, in range: ClosedRange<Double>) -> Cell {
        let steps = [position.x, position.y].map {
            min(UInt64(($0 - range.lowerBound) / (range.upperBound - range.lowerBound) * 0x1p30), 1 << 30 - 1)
        }
        let bits = (0..<Cell.leafLevel).reduce(UInt64(0)) { (bits: UInt64, level: Int) -> UInt64 in
            let x: UInt64 = steps[0] >> level & 1
            let y: UInt64 = steps[1] >> level & 1
            let pair: UInt64 = x << 1 | y
            return bits | pair << (2 * level)
        }
        return Cell(id: bits << 1 | 1)
    }

    /// With a margin of one leaf, against rounding.
    private static func square(of cell: Cell, in range: ClosedRange<Double>) -> Box {
        let depth = Cell.leafLevel - cell.level
        func ends(_ shift: Int) -> (Double, Double) {
            let first = (depth..<Cell.leafLevel).reduce(UInt64(0)) { $0 | (cell.id >> (2 * $1 + shift) & 1) << $1 }
            let step = (range.upperBound - range.lowerBound) * 0x1p-30
            return (range.lowerBound + (Double(first) - 1) * step, range.lowerBound + Double(first + 1 << depth + 1) * step)
        }
        let (x, y) = (ends(2), ends(1))
        return Box(Position(x: x.0, y: y.0), Position(x: x.1, y: y.1))
    }
}

extension QueryPath {
    /// The values that a filter would test at this path, without the elements of an array at its end.
    fileprivate func appendFields(in container: Document, isArray: Bool = false, step: Int = 0, to fields: inout [Field]) {
        guard spend(16 + (isArray ? container.size / 16 : 0), bytes: 32) else { return }
        if let field = field(step, of: container) {
            if step == depth - 1 {
                fields.append(field)
            } else if let inner = field.container {
                appendFields(in: inner, isArray: field.type == .array, step: step + 1, to: &fields)
            }
        }
        guard isArray else { return }
        for element in container { if let inner = element.subdocument { appendFields(in: inner, step: step, to: &fields) } }
    }
}
