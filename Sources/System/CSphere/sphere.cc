// SPDX-License-Identifier: Apache-2.0

#include "has_s2.h"

#if THOLOS_HAS_S2

// S2's debug checks abort the process. Debian's build has them, so nothing that failed validation here may reach the library.
#ifndef NDEBUG
#define NDEBUG
#endif

// Under the address sanitizer, Abseil would lay out its containers differently from those of the installed library.
#include <absl/base/config.h>
#undef ABSL_HAVE_ADDRESS_SANITIZER

#include "sphere.h"

#include <s2/s2cap.h>
#include <s2/s2cell.h>
#include <s2/s2edge_crosser.h>
#include <s2/s2edge_vector_shape.h>
#include <s2/s2error.h>
#include <s2/s2latlng.h>
#include <s2/s2polygon.h>
#include <s2/s2polyline.h>

#ifdef ABSL_DECLARE_FLAG
#include <absl/flags/flag.h>
#endif

// swiftc links the libraries that this section names. Package.swift cannot decide that: SwiftPM caches what a manifest has found,
// even across clean builds.
[[gnu::used, gnu::section(".swift1_autolink_entries")]] static const char libraries[] =
#ifdef ABSL_DECLARE_FLAG
    "-labsl_flags_internal\0"
#endif
    "-ls2";

struct SphereShape {
    std::vector<S2Point> points;
    std::vector<S2Cap> caps;
    std::vector<std::unique_ptr<S2Polyline>> lines;
    std::vector<std::unique_ptr<S2Polygon>> polygons;
};

namespace {

// Shapes are validated once, with an error instead of an abort. The flag is a bool in S2 0.10, and an Abseil flag later.
[[maybe_unused]] const bool validates = (absl::SetFlag(&FLAGS_s2debug, false), false);

bool (*meter)(ptrdiff_t) = nullptr;

bool charge(ptrdiff_t units) { return meter == nullptr || meter(units); }

ptrdiff_t cost(const S2Point &) { return 10; }
ptrdiff_t cost(const S2Cap &) { return 20; }
ptrdiff_t cost(const std::unique_ptr<S2Polyline> &line) { return 50 + 20 * line->num_vertices(); }
ptrdiff_t cost(const std::unique_ptr<S2Polygon> &polygon) { return 50 + 20 * polygon->num_vertices(); }

template <typename Items, typename Test> bool any(const Items &items, Test test) {
    for (const auto &item : items) {
        if (!charge(cost(item)) || test(item)) return true;
    }
    return false;
}

template <typename Items, typename Test> bool all(const Items &items, Test test) {
    return !any(items, [&](const auto &item) { return !test(item); });
}

S2Point unit(SpherePoint point) { return S2LatLng::FromDegrees(point.y, point.x).ToPoint(); }

double angle(const S2Point &a, const S2Point &b) { return atan2(a.CrossProd(b).Norm(), a.DotProd(b)); }

// Without repeated neighbors, which GeoJSON allows and S2 does not.
std::vector<S2Point> vertices(const SpherePoint *points, ptrdiff_t count) {
    std::vector<S2Point> result;
    for (ptrdiff_t index = 0; index < count; index++) {
        S2Point next = unit(points[index]);
        if (result.empty() || result.back() != next) result.push_back(next);
    }
    return result;
}

double distance(const S2Polyline &line, const S2Point &point) {
    int next;
    return angle(point, line.Project(point, &next));
}

double distance(const S2Polygon &polygon, const S2Point &point) { return angle(point, polygon.Project(point)); }

// A cap holds what stays away from the point opposite its center.
template <typename Part> bool within(const S2Cap &cap, const Part &part) {
    return cap.is_full() || distance(part, -cap.center()) >= M_PI - cap.GetRadius().radians();
}

// A point stands for its leaf cell, about 1 cm wide, so that it can lie on an edge despite rounding.
bool touches(const S2Polygon &polygon, const S2Point &point) {
    return polygon.Contains(point) || polygon.MayIntersect(S2Cell(point));
}

bool contains(const SphereShape &shape, const S2Point &point) {
    return any(shape.caps, [&](const auto &cap) { return cap.Contains(point); })
        || any(shape.polygons, [&](const auto &polygon) { return touches(*polygon, point); });
}

bool intersects(const SphereShape &shape, const S2Point &point) {
    return any(shape.points, [&](const auto &own) { return S2CellId(own) == S2CellId(point); })
        || any(shape.lines, [&](const auto &line) { return line->MayIntersect(S2Cell(point)); })
        || any(shape.polygons, [&](const auto &polygon) { return touches(*polygon, point); });
}

bool crosses(const SphereShape &shape, const S2Polyline &line) {
    return any(shape.polygons, [&](const auto &polygon) { return polygon->Intersects(line); });
}

// `S2Polyline::Intersects`, which compares all pairs of edges, in steps that the meter can end.
bool crosses(const S2Polyline &a, const S2Polyline &b) {
    if (!charge(20 * b.num_vertices()) || !a.GetRectBound().Intersects(b.GetRectBound())) return false;
    for (int own = 1; own < a.num_vertices() && charge(2 * b.num_vertices()); own++) {
        S2EdgeCrosser crosser(&a.vertex(own - 1), &a.vertex(own), &b.vertex(0));
        for (int other = 1; other < b.num_vertices(); other++) {
            if (crosser.CrossingSign(&b.vertex(other)) >= 0) return true;
        }
    }
    return false;
}

// S2 validates a polygon by comparing all pairs of rings, and of edges in one cell of its index, and cannot be interrupted.
// This makes the same comparisons in metered steps first, so a request overruns its deadline by about the time that it has had.
// False if the meter has ended it, or if there are more than `pairsLeft` pairs.
bool rehearse(const std::vector<std::unique_ptr<S2Loop>> &loops, ptrdiff_t &pairsLeft) {
    auto owned = std::make_unique<S2EdgeVectorShape>();
    S2EdgeVectorShape &edges = *owned;
    for (auto &loop : loops) {
        for (int corner = 0; corner < loop->num_vertices(); corner++) edges.Add(loop->vertex(corner), loop->vertex(corner + 1));
    }
    MutableS2ShapeIndex index;
    index.Add(std::move(owned));
    auto pairs = [](ptrdiff_t count) { return count * (count - 1) / 2; };
    pairsLeft -= pairs(loops.size());
    MutableS2ShapeIndex::Iterator cells(&index, S2ShapeIndex::BEGIN);
    for (; !cells.done(); cells.Next()) pairsLeft -= pairs(cells.cell().num_edges());
    if (pairsLeft < 0) return false;
    for (size_t ring = 1; ring < loops.size(); ring++) {
        if (!charge(2 * ring)) return false;
        for (size_t other = 0; other < ring; other++) (void)loops[ring]->GetRectBound().Contains(loops[other]->GetRectBound());
    }
    for (cells.Begin(); !cells.done(); cells.Next()) {
        const S2ClippedShape &cell = cells.cell().clipped(0);
        for (int own = 1; own < cell.num_edges(); own++) {
            if (!charge(2 * own)) return false;
            S2Shape::Edge a = edges.edge(cell.edge(own));
            for (int other = 0; other < own; other++) {
                S2Shape::Edge b = edges.edge(cell.edge(other));
                (void)S2::CrossingSign(a.v0, a.v1, b.v0, b.v1);
            }
        }
    }
    return true;
}

}  // namespace

bool sphere_is_available(void) { return true; }

void sphere_set_meter(bool (*function)(ptrdiff_t)) { meter = function; }

SphereShape *sphere_new(void) { return new SphereShape; }

void sphere_free(SphereShape *shape) { delete shape; }

void sphere_add_point(SphereShape *shape, SpherePoint point) { shape->points.push_back(unit(point)); }

void sphere_add_cap(SphereShape *shape, SpherePoint center, double radians) {
    shape->caps.push_back(radians >= M_PI ? S2Cap::Full() : S2Cap(unit(center), S1Angle::Radians(radians)));
}

const char *sphere_add_line(SphereShape *shape, const SpherePoint *points, ptrdiff_t count) {
    auto line = std::make_unique<S2Polyline>(vertices(points, count), S2Debug::DISABLE);
    if (line->num_vertices() < 2) return "a line needs at least 2 different positions";
    S2Error error;
    if (line->FindValidationError(&error)) return "a line cannot join opposite points of the globe";
    shape->lines.push_back(std::move(line));
    return nullptr;
}

const char *sphere_add_polygon(
    SphereShape *shape, const SpherePoint *points, const ptrdiff_t *ringSizes, ptrdiff_t ringCount, bool keepsWinding,
    ptrdiff_t *pairsLeft) {
    if (ringCount == 0) return "a polygon needs at least one ring";
    std::vector<std::unique_ptr<S2Loop>> loops;
    S2Error error;
    const char *crossing = "a ring must not cross or touch itself, nor join opposite points of the globe";
    const char *stopped = "it is too complex";
    for (ptrdiff_t ring = 0; ring < ringCount; points += ringSizes[ring++]) {
        std::vector<S2Point> corners = vertices(points, ringSizes[ring]);
        if (!corners.empty() && corners.front() != corners.back()) return "a ring must end at its first position";
        if (corners.size() < 4) return "a ring needs at least 3 different positions";
        corners.pop_back();
        if (!charge(100 * corners.size())) return stopped;
        loops.push_back(std::make_unique<S2Loop>(corners, S2Debug::DISABLE));
        for (size_t corner = 0; corner < corners.size(); corner++) {
            if (corners[corner] == -corners[(corner + 1) % corners.size()]) return crossing;
        }
    }
    if (pairsLeft != nullptr && !rehearse(loops, *pairsLeft)) return stopped;
    for (auto &loop : loops) {
        if (!charge(300 * loop->num_vertices())) return stopped;
        if (loop->FindValidationError(&error)) return crossing;
        if (!keepsWinding) loop->Normalize();
        if (loop != loops[0] && !loops[0]->Contains(*loop)) return "every ring after the first must be a hole within the first";
    }
    if (!charge(ringCount * ringCount)) return stopped;
    auto polygon = std::make_unique<S2Polygon>(std::move(loops), S2Debug::DISABLE);
    if (ringCount > 1 && polygon->FindValidationError(&error)) return "the rings of a polygon must not cross or share an edge";
    for (int ring = 1; ring < polygon->num_loops(); ring++) {
        if (polygon->loop(ring)->depth() != 1) return "a hole must not lie within another hole";
    }
    shape->polygons.push_back(std::move(polygon));
    return nullptr;
}

bool sphere_contains(const SphereShape *shape, const SphereShape *other) {
    auto inCap = [&](const auto &part) { return any(shape->caps, [&](const auto &cap) { return within(cap, part); }); };
    auto holdsLine = [&](const auto &line) { return inCap(*line) || any(shape->polygons, [&](const auto &own) { return own->Contains(*line); }); };
    auto holdsPolygon = [&](const auto &polygon) {
        return inCap(*polygon) || any(shape->polygons, [&](const auto &own) { return own->Contains(*polygon); });
    };
    return all(other->points, [&](const auto &point) { return contains(*shape, point); }) && all(other->lines, holdsLine)
        && all(other->polygons, holdsPolygon);
}

bool sphere_contains_point(const SphereShape *shape, SpherePoint point) { return contains(*shape, unit(point)); }

bool sphere_intersects(const SphereShape *shape, const SphereShape *other) {
    auto meetsLine = [&](const auto &line) {
        return crosses(*shape, *line) || any(shape->lines, [&](const auto &own) { return crosses(*own, *line); });
    };
    auto meetsPolygon = [&](const auto &polygon) { return any(shape->polygons, [&](const auto &own) { return own->Intersects(*polygon); }); };
    return any(other->points, [&](const auto &point) { return intersects(*shape, point); })
        || any(shape->points, [&](const auto &point) { return intersects(*other, point); })
        || any(shape->lines, [&](const auto &line) { return crosses(*other, *line); }) || any(other->lines, meetsLine)
        || any(other->polygons, meetsPolygon);
}

bool sphere_intersects_point(const SphereShape *shape, SpherePoint point) { return intersects(*shape, unit(point)); }

double sphere_distance(const SphereShape *shape, SpherePoint point) {
    S2Point from = unit(point);
    double least = M_PI;
    auto lower = [&](double found) {
        least = std::min(least, found);
        return false;
    };
    any(shape->points, [&](const auto &own) { return lower(angle(from, own)); });
    any(shape->lines, [&](const auto &line) { return lower(distance(*line, from)); });
    any(shape->polygons, [&](const auto &polygon) { return lower(distance(*polygon, from)); });
    return least;
}

double sphere_point_distance(SpherePoint a, SpherePoint b) { return angle(unit(a), unit(b)); }

uint64_t sphere_leaf_cell(SpherePoint point) { return S2CellId(unit(point)).id(); }

bool sphere_may_intersect_cell(const SphereShape *shape, uint64_t id) {
    S2Cell cell{S2CellId(id)};
    return any(shape->points, [&](const auto &point) { return cell.Contains(point); })
        || any(shape->caps, [&](const auto &cap) { return cap.MayIntersect(cell); })
        || any(shape->lines, [&](const auto &line) { return line->MayIntersect(cell); })
        || any(shape->polygons, [&](const auto &polygon) { return polygon->MayIntersect(cell); });
}

bool sphere_contains_cell(const SphereShape *shape, uint64_t id) {
    S2Cell cell{S2CellId(id)};
    return any(shape->caps, [&](const auto &cap) { return cap.Contains(cell); })
        || any(shape->polygons, [&](const auto &polygon) { return polygon->Contains(cell); });
}

#endif
