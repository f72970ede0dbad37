// SPDX-License-Identifier: Apache-2.0

// Lets the same Swift code link without S2. It refuses each request that would come here, because any result would be wrong.
#include "has_s2.h"

#if !THOLOS_HAS_S2

#include "sphere.h"

#include <stdio.h>
#include <stdlib.h>

[[noreturn]] static void unreachable(const char *function) {
    fprintf(stderr, "invariant broken: %s was called in a build without S2\n", function);
    abort();
}

bool sphere_is_available(void) { return false; }

void sphere_set_meter(bool (*)(ptrdiff_t)) { unreachable(__func__); }
SphereShape *sphere_new(void) { unreachable(__func__); }
void sphere_free(SphereShape *) { unreachable(__func__); }
void sphere_add_point(SphereShape *, SpherePoint) { unreachable(__func__); }
void sphere_add_cap(SphereShape *, SpherePoint, double) { unreachable(__func__); }
const char *sphere_add_line(SphereShape *, const SpherePoint *, ptrdiff_t) { unreachable(__func__); }
const char *sphere_add_polygon(SphereShape *, const SpherePoint *, const ptrdiff_t *, ptrdiff_t, bool, ptrdiff_t *) {
    unreachable(__func__);
}
bool sphere_contains(const SphereShape *, const SphereShape *) { unreachable(__func__); }
bool sphere_contains_point(const SphereShape *, SpherePoint) { unreachable(__func__); }
bool sphere_intersects(const SphereShape *, const SphereShape *) { unreachable(__func__); }
bool sphere_intersects_point(const SphereShape *, SpherePoint) { unreachable(__func__); }
double sphere_distance(const SphereShape *, SpherePoint) { unreachable(__func__); }
double sphere_point_distance(SpherePoint, SpherePoint) { unreachable(__func__); }
uint64_t sphere_leaf_cell(SpherePoint) { unreachable(__func__); }
bool sphere_may_intersect_cell(const SphereShape *, uint64_t) { unreachable(__func__); }
bool sphere_contains_cell(const SphereShape *, uint64_t) { unreachable(__func__); }

#endif
