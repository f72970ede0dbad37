// SPDX-License-Identifier: Apache-2.0

// Geometry on the unit sphere, by the S2 library. A shape that is complete may be read from any thread.
#ifndef THOLOS_SPHERE_H
#define THOLOS_SPHERE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

// Longitude from -180 to 180 and latitude from -90 to 90, in degrees. The caller checks the ranges.
typedef struct {
    double x, y;
} SpherePoint;

// A union of points, lines, polygons and caps.
typedef struct SphereShape SphereShape;

// False in a build without S2, where each of the other functions stops the process.
bool sphere_is_available(void);

// Sets the function that is told of work before it is done, in units of about 10 ns. Call it once, before anything else.
// When it returns false, the running call ends soon with a meaningless result.
void sphere_set_meter(bool (*meter)(ptrdiff_t units));

SphereShape *sphere_new(void);
void sphere_free(SphereShape *shape);

void sphere_add_point(SphereShape *shape, SpherePoint point);
void sphere_add_cap(SphereShape *shape, SpherePoint center, double radians);

// These two return NULL, or a constant text that says why nothing was added.
const char *sphere_add_line(SphereShape *shape, const SpherePoint *points, ptrdiff_t count);
// `points` holds all rings, the exterior one first. The interior is the smaller side, or with `keepsWinding` the left one.
// Unless `pairsLeft` is NULL, validation is metered, and fails if subtracting the pairs of edges that it compares leaves less than 0.
const char *sphere_add_polygon(
    SphereShape *shape, const SpherePoint *points, const ptrdiff_t *ringSizes, ptrdiff_t ringCount, bool keepsWinding,
    ptrdiff_t *pairsLeft);

// Whether each part of `other` lies within one polygon or cap of `shape`.
bool sphere_contains(const SphereShape *shape, const SphereShape *other);
bool sphere_contains_point(const SphereShape *shape, SpherePoint point);

// These ignore caps.
bool sphere_intersects(const SphereShape *shape, const SphereShape *other);
bool sphere_intersects_point(const SphereShape *shape, SpherePoint point);

// In radians; 0 within a polygon.
double sphere_distance(const SphereShape *shape, SpherePoint point);
double sphere_point_distance(SpherePoint a, SpherePoint b);

// The id of the leaf cell that holds a point.
uint64_t sphere_leaf_cell(SpherePoint point);
bool sphere_may_intersect_cell(const SphereShape *shape, uint64_t cell);
bool sphere_contains_cell(const SphereShape *shape, uint64_t cell);

#ifdef __cplusplus
}
#endif

#endif
