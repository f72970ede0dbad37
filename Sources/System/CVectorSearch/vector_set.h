// SPDX-License-Identifier: Apache-2.0

#ifndef THOLOS_VECTOR_SET_H
#define THOLOS_VECTOR_SET_H

#include <memory>
#include <utility>
#include <vector>

#include "include/vector_search.h"
#include "kernels.h"

// Elements are floats, or bytes that stand for `low[i] + step * byte`. Vectors for the cosine are normalized.
struct VectorSet {
    // A query in the units of the stored elements.
    struct Query {
        std::vector<float> elements;
        // The same as integers, if the set is quantized and they are small enough.
        std::vector<int16_t> rounded;
        // For the dot product: the part of the distance that all vectors share, and the most that rounding adds.
        double offset = 0, error = 0;
    };
    // Ordered by a kernel's result, then by position.
    using Scored = std::pair<float, size_t>;

    VectorSet(size_t dimension, int metric);

    const uint8_t *at(size_t number) const {
        if (number < per_chunk) return chunks[0].get() + number * stride;
        return chunks[number / per_chunk].get() + number % per_chunk * stride;
    }
    // False if the vector has no distance.
    bool decode(const void *vector, float *elements) const;
    Query prepare(std::vector<float> elements) const;
    Query prepare(const void *vector) const;
    // A stored vector as a query.
    Query query_of(size_t number) const;
    // Ranks a stored vector for a query.
    float score(const Query &query, const uint8_t *stored) const;
    VectorHit hit(const Query &query, Scored scored) const;
    std::vector<Scored> scan(const Query &query, size_t first, size_t end, size_t wanted) const;

    const size_t dimension;
    const int metric;
    size_t count = 0, stride, per_chunk;
    std::vector<std::unique_ptr<uint8_t[]>> chunks;
    vectors::Kernel to_query, to_rounded, between;
    // 0 unless quantized.
    float step = 0;
    std::vector<float> low, scratch;
    // The longest vector's length, for the error of dot products.
    double length_max = 0;

    // Of the first pass.
    size_t observed = 0;
    std::vector<float> high, previous, gaps;
};

#endif
