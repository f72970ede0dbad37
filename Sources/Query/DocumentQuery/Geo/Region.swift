// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import CSphere
internal import Glibc

/// A rectangle in a plane, with its edges.
struct Box: Sendable {
    let low: Position
    let high: Position

    /// From two opposite corners.
    init(_ a: Position, _ b: Position) {
        (low, high) = (Position(x: min(a.x, b.x), y: min(a.y, b.y)), Position(x: max(a.x, b.x), y: max(a.y, b.y)))
    }

    func contains(_ point: Position) -> Bool { low.x <= point.x && point.x <= high.x && low.y <= point.y && point.y <= high.y }

    /// How much of this box lies in the other.
    func overlap(with other: Box) -> Cell.Overlap {
        if high.x < other.low.x || other.high.x < low.x || high.y < other.low.y || other.high.y < low.y { return .outside }
        return other.contains(low) && other.contains(high) ? .inside : .partly
    }

    func overlap(withCircle center: Position, radius: Double) -> Cell.Overlap {
        let nearest = Position(x: min(max(center.x, low.x), high.x), y: min(max(center.y, low.y), high.y))
        let farthest = Position(
            x: center.x - low.x > high.x - center.x ? low.x : high.x,
            y: center.y - low.y > high.y - center.y ? low.y : high.y
        )
        return center.planeDistance(to: nearest) > radius
            ? .outside : center.planeDistance(to: farthest) < radius ? .inside : .partly
    }
}

/// The area of a geospatial query.
///
/// The first three kinds are flat, and hold only points.
enum Region: Sendable {
    case box(Box)
    case circle(Position, radius: Double)
    case polygon([Position])
    case cap(Position, radians: Double, GlobeShape)
    case geometry(Geometry)

    static func cap(_ center: Position, radians: Double) -> Region {
        .cap(center, radians: radians, GlobeShape(around: center, radians: radians))
    }

    /// From `$box`, `$center`, `$polygon`, `$centerSphere` or `$geometry`.
    init(_ field: Field) throws(DocumentError) {
        try charge(field.payload.count)
        guard let values = field.container.map(Array.init) else { throw field.unexpected("an array or a document") }
        if field.name == "$centerSphere" || field.name == "$geometry" { try S2Library.require(for: field.name) }
        switch field.name {
        case "$box":
            guard values.count >= 2 else { throw field.unexpected("two corners") }
            self = .box(Box(try Position(values[0]), try Position(values[1])))
        case "$center", "$centerSphere":
            guard values.count == 2, let radius = values[1].value.asDouble, radius >= 0 else {
                throw field.unexpected("a center and a radius of 0 or more")
            }
            let center = try Position(values[0])
            self = field.name == "$center" ? .circle(center, radius: radius) : .cap(try center.onGlobe(), radians: radius)
        case "$polygon":
            guard values.count >= 3 else { throw field.unexpected("at least three points") }
            self = .polygon(try values.map { corner throws(DocumentError) in try Position(corner) })
        case "$geometry":
            let geometry = try Geometry(field, isStored: false)
            if case .point(let position) = geometry { _ = try position.onGlobe() }
            self = .geometry(geometry)
        default:
            throw DocumentError(
                .badValue,
                "unknown shape \(field.name.excerpt); use $geometry, $box, $polygon, $center or $centerSphere"
            )
        }
    }

    func contains(_ geometry: Geometry) -> Bool {
        switch (self, geometry) {
        case (.box(let box), .point(let point)): box.contains(point)
        case (.circle(let center, let radius), .point(let point)): center.planeDistance(to: point) <= radius
        case (.polygon(let corners), .point(let point)): Self.polygon(corners, contains: point)
        case (.cap(_, _, let shape), .point(let point)), (.geometry(.shape(let shape)), .point(let point)):
            point.isOnGlobe && shape.withHandle { sphere_contains_point($0, point) }
        case (.cap(_, _, let shape), .shape(let other)), (.geometry(.shape(let shape)), .shape(let other)):
            shape.withHandle { own in other.withHandle { sphere_contains(own, $0) } }
        default: false
        }
    }

    func intersects(_ geometry: Geometry) -> Bool {
        guard case .geometry(let own) = self else { return false }
        return switch (own, geometry) {
        case (.point(let a), .point(let b)): b.isOnGlobe && sphere_leaf_cell(a) == sphere_leaf_cell(b)
        case (.shape(let shape), .point(let point)), (.point(let point), .shape(let shape)):
            point.isOnGlobe && shape.withHandle { sphere_intersects_point($0, point) }
        case (.shape(let a), .shape(let b)): a.withHandle { own in b.withHandle { sphere_intersects(own, $0) } }
        }
    }

    /// A box around the coordinates of all its points; nil for the kinds that need none.
    var boundingBox: Box? {
        switch self {
        case .box(let box): return box
        case .polygon(let corners):
            return corners.reduce(Box(corners[0], corners[0])) { Box(Box($0.low, $1).low, Box($0.high, $1).high) }
        case .cap(let center, let radians, _):
            let (angle, degree) = (min(radians + 1e-7, .pi), Double.pi / 180)
            let height = angle / degree
            let width = abs(center.y) + height < 89.9 ? asin(sin(angle) / cos(center.y * degree)) / degree : 360
            // Around a pole or across the antimeridian, it has all longitudes.
            let (west, east) = abs(center.x) + width < 180 ? (center.x - width, center.x + width) : (-180, 180)
            return Box(Position(x: west, y: center.y - height), Position(x: east, y: center.y + height))
        case .circle, .geometry: return nil
        }
    }

    /// Counts the edges that a ray to the right crosses.
    ///
    /// Corners and edges along an axis are inside.
    private static func polygon(_ corners: [Position], contains point: Position) -> Bool {
        guard spend(corners.count) else { return false }
        var (isInside, a) = (false, corners[corners.count - 1])
        for b in corners {
            defer { a = b }
            let edge = Box(a, b)
            if (point.x == b.x && point.y == b.y) || ((a.x == b.x || a.y == b.y) && edge.contains(point)) { return true }
            guard point.y > edge.low.y, point.y <= edge.high.y, point.x <= edge.high.x else { continue }
            if point.x < edge.low.x || point.x <= (point.y - a.y) * (b.x - a.x) / (b.y - a.y) + a.x { isInside.toggle() }
        }
        return isInside
    }
}
