// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// `$geoWithin` and `$geoIntersects`.
///
/// A value that is no valid location does not match.
struct GeoCondition: FieldCondition {
    let region: Region
    private let isWithin: Bool

    static func parse(_ clause: FilterParser.Clause) throws(DocumentError) -> FilterNode {
        let (operand, isWithin) = (clause.operand, clause.operand.name != "$geoIntersects")
        guard clause.siblings.count(where: { _ in true }) == 1 else {
            throw DocumentError(.badValue, "\(operand.name) must be the only operator of its field; combine them with $and")
        }
        guard let shapes = operand.subdocument, let shape = shapes.first, shapes.count(where: { _ in true }) == 1 else {
            throw operand.unexpected("a document with one shape, such as $geometry")
        }
        let region = try Region(shape)
        if isWithin, shape.name == "$geometry" {
            let isCollection = shape.subdocument?["type"] == "GeometryCollection"
            let members = isCollection ? shape.subdocument?["geometries"]?.asArray ?? [] : [shape.value]
            guard members.contains(where: { ["Polygon", "MultiPolygon"].contains($0.asDocument?["type"]) }) else {
                throw operand.unexpected("a shape with an area, such as a Polygon")
            }
        } else if !isWithin, !["$geometry", "$centerSphere"].contains(shape.name) {
            throw operand.unexpected("$geometry")
        }
        return clause.node(GeoCondition(region: region, isWithin: isWithin), as: isWithin ? "$geoWithin" : nil)
    }

    func matches(_ field: Field) -> Bool {
        guard field.container != nil, let geometry = try? Geometry(field, isStored: true) else { return false }
        return isWithin ? region.contains(geometry) : region.intersects(geometry)
    }
}
