// SPDX-License-Identifier: Apache-2.0

// Nearest-neighbor search: distance kernels, flat sets of vectors, and HNSW graphs by hnswlib.
//
// Vectors are passed as CQL serializes them: big-endian floats at any alignment. No function throws or touches a file.
#ifndef THOLOS_VECTOR_SEARCH_H
#define THOLOS_VECTOR_SEARCH_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

// The values of `metric`. Their distances are 2 - 2 cos(a, b), |a - b|^2 and -a.b.
enum { VectorCosine = 0, VectorEuclidean = 1, VectorDotProduct = 2 };

// Computed in doubles. Not finite if an element is not, or if a cosine is asked of a zero vector.
double vector_distance(const void *a, const void *b, ptrdiff_t dimension, int metric);

typedef struct {
    // A lower bound of the distance. For a quantized set it holds with high probability.
    double estimate;
    // The position of the vector in its set.
    ptrdiff_t number;
} VectorHit;

// Vectors in the order of their addition. Any thread may read a set to which nothing is added.
typedef struct VectorSet VectorSet;

// NULL without memory.
VectorSet *vector_set_new(ptrdiff_t dimension, int metric);
void vector_set_free(VectorSet *set);

// An optional first pass over the vectors, before any is added. False for a vector that has no distance.
bool vector_set_observe(VectorSet *set, const void *vector);
// Ends that pass. If allowed and precise enough, elements are stored in one byte. Returns the bytes that the vectors will take.
ptrdiff_t vector_set_plan(VectorSet *set, bool may_quantize);

// 1 if it was added, 0 if it has no distance, -1 without memory.
int vector_set_add(VectorSet *set, const void *vector);
ptrdiff_t vector_set_bytes(const VectorSet *set);

// Writes the `wanted` nearest of the vectors in [first, end), nearest first. Returns their count, or -1 without memory.
ptrdiff_t vector_set_scan(const VectorSet *set, const void *query, ptrdiff_t first, ptrdiff_t end, ptrdiff_t wanted, VectorHit *hits);

// A graph over a complete set, which must outlive it. Used by one thread at a time.
typedef struct VectorGraph VectorGraph;

// An upper estimate of a graph's memory, while it is built and afterwards.
ptrdiff_t vector_graph_bytes(ptrdiff_t count, ptrdiff_t connections, bool is_building);

// NULL without memory. The same set and arguments give the same graph.
VectorGraph *vector_graph_new(const VectorSet *set, ptrdiff_t connections, ptrdiff_t beam_width, double recall);
void vector_graph_free(VectorGraph *graph);

// Does some milliseconds of work. Returns how many vectors are linked, or -1 on failure. The graph is complete when all are.
ptrdiff_t vector_graph_build(VectorGraph *graph);

// The search breadth at which held-out vectors reached the recall for their nearest 10, and the node where searches begin.
uint32_t vector_graph_breadth(const VectorGraph *graph);
uint32_t vector_graph_entry(const VectorGraph *graph);

// Writes the links of the nodes in [first, end), unless `words` is NULL, and returns the count of words.
ptrdiff_t vector_graph_save(const VectorGraph *graph, ptrdiff_t first, ptrdiff_t end, uint32_t *words);
// Instead of building: takes saved links in order, and then completes the graph. False if they are not a graph of this set.
bool vector_graph_load(VectorGraph *graph, const void *words, ptrdiff_t count);
bool vector_graph_finish_load(VectorGraph *graph, uint32_t entry, uint32_t breadth);

// Like vector_set_scan, but approximate. It keeps at least `breadth` candidates, and may find fewer than `wanted`.
ptrdiff_t vector_graph_search(const VectorGraph *graph, const void *query, ptrdiff_t wanted, ptrdiff_t breadth, VectorHit *hits);

#ifdef __cplusplus
}
#endif

#endif
