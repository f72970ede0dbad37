// SPDX-License-Identifier: Apache-2.0

#include "vector_set.h"

#include <sys/mman.h>

#include <algorithm>
#include <cfloat>
#include <cmath>

using namespace vectors;

namespace {

constexpr size_t chunk_bytes = 32 << 10, large_page = 2 << 20;
// Shorter vectors save little by quantization, and lose much. The squared distances of longer ones overflow 32 bits.
constexpr size_t quantized_dimension_min = 32, quantized_dimension_max = 65536;
constexpr size_t gaps_max = 1024;

double squared_length(const void *vector, size_t dimension) { return kernel<Exact<true>>()(vector, vector, dimension); }

void prefer_large_pages(const uint8_t *start, size_t count) {
    uintptr_t first = (uintptr_t(start) + large_page - 1) & ~(large_page - 1), end = (uintptr_t(start) + count) & ~(large_page - 1);
    if (first < end) madvise(reinterpret_cast<void *>(first), end - first, MADV_HUGEPAGE);
}

}  // namespace

VectorSet::VectorSet(size_t dimension, int metric)
    : dimension(dimension), metric(metric), stride(4 * dimension), per_chunk(std::max<size_t>(1, chunk_bytes / stride)),
      to_query(metric == VectorDotProduct ? kernel<NegatedProduct<float>>() : kernel<SquaredDistance<float, float>>()),
      to_rounded(kernel<IntegerDistance<int16_t>>()), between(kernel<SquaredDistance<float, float>>()), scratch(dimension) {}

bool VectorSet::decode(const void *vector, float *elements) const {
    double square = squared_length(vector, dimension);
    if (!std::isfinite(square) || (metric == VectorCosine && square == 0)) return false;
    double factor = metric == VectorCosine ? 1 / std::sqrt(square) : 1;
    for (size_t i = 0, end = dimension; i < end; i++) elements[i] = float(big_endian(vector, i) * factor);
    return true;
}

VectorSet::Query VectorSet::prepare(const void *vector) const {
    std::vector<float> elements(dimension);
    decode(vector, elements.data());
    return prepare(std::move(elements));
}

VectorSet::Query VectorSet::prepare(std::vector<float> elements) const {
    Query query{std::move(elements)};
    float *values = query.elements.data();
    if (metric == VectorDotProduct) {
        double length = std::sqrt(-kernel<NegatedProduct<float>>()(values, values, dimension));
        query.error = length * (step + 1e-6 * length_max);
        if (step > 0) query.offset = kernel<NegatedProduct<float>>()(values, low.data(), dimension);
    } else if (step > 0) {
        float inverse = 1 / step;
        const float *lows = low.data();
        // The farthest that a stored vector can be.
        float reach = 0;
        for (size_t i = 0, end = dimension; i < end; i++) {
#pragma clang fp reassociate(on)
            values[i] = (values[i] - lows[i]) * inverse;
            float farthest = std::abs(values[i] - 127.5f) + 129;
            reach += farthest * farthest;
        }
        if (reach < 1e9f) {
            query.rounded.resize(dimension);
            int16_t *rounded = query.rounded.data();
            for (size_t i = 0, end = dimension; i < end; i++) rounded[i] = int16_t(values[i] + std::copysign(0.5f, values[i]));
        }
    }
    return query;
}

VectorSet::Query VectorSet::query_of(size_t number) const {
    std::vector<float> elements(dimension);
    const uint8_t *stored = at(number);
    if (step == 0) memcpy(elements.data(), stored, stride);
    for (size_t i = 0; step > 0 && i < dimension; i++) elements[i] = low[i] + step * stored[i];
    return prepare(std::move(elements));
}

float VectorSet::score(const Query &query, const uint8_t *stored) const {
    if (!query.rounded.empty()) return float(to_rounded(query.rounded.data(), stored, dimension));
    float score = float(to_query(query.elements.data(), stored, dimension));
    // A sum that overflowed says nothing. Ranked first, the vector gets its exact distance from the caller.
    return std::isfinite(score) ? score : -FLT_MAX;
}

// Rounding two vectors to a step changes their distance by 0.41 steps (standard deviation), and adds 1/6 for each element to
// its square. 1.5 steps are allowed for, and one in a dot product, whose query is not rounded.
VectorHit VectorSet::hit(const Query &query, Scored scored) const {
    double estimate = scored.first;
    if (metric == VectorDotProduct) {
        estimate = query.offset + (step > 0 ? step * estimate : estimate) - query.error;
    } else if (step > 0) {
        double length = std::max(0.0, std::sqrt(std::max(0.0, estimate - double(dimension) / 6)) - 1.5) * step;
        estimate = length * length;
    } else {
        estimate = estimate * (1 - 1e-5) - (metric == VectorCosine ? 1e-6 * std::sqrt(std::max(0.0, estimate)) + 1e-15 : 0);
    }
    return {scored.first == -FLT_MAX || !std::isfinite(estimate) ? -DBL_MAX : estimate, ptrdiff_t(scored.second)};
}

std::vector<VectorSet::Scored> VectorSet::scan(const Query &query, size_t first, size_t end, size_t wanted) const {
    std::vector<Scored> best;
    best.reserve(std::min(wanted, end - first));
    for (size_t number = first; number < end && wanted > 0; number++) {
        Scored scored{score(query, at(number)), number};
        if (best.size() == wanted) {
            if (!(scored < best.front())) continue;
            std::pop_heap(best.begin(), best.end());
            best.pop_back();
        }
        best.push_back(scored);
        std::push_heap(best.begin(), best.end());
    }
    std::sort_heap(best.begin(), best.end());
    return best;
}

double vector_distance(const void *a, const void *b, ptrdiff_t dimension, int metric) {
    if (metric == VectorEuclidean) return kernel<Exact<false>>()(a, b, dimension);
    double product = kernel<Exact<true>>()(a, b, dimension);
    if (metric == VectorDotProduct) return -product;
    return 2 - 2 * product / std::sqrt(squared_length(a, dimension) * squared_length(b, dimension));
}

VectorSet *vector_set_new(ptrdiff_t dimension, int metric) try {
    return new VectorSet(dimension, metric);
} catch (...) {
    return nullptr;
}

void vector_set_free(VectorSet *set) { delete set; }

bool vector_set_observe(VectorSet *set, const void *vector) {
    std::vector<float> &elements = set->scratch;
    if (!set->decode(vector, elements.data())) return false;
    try {
        if (set->observed++ == 0) set->low = set->high = set->previous = elements;
        if (set->previous.empty()) return true;
        float *low = set->low.data(), *high = set->high.data();
        for (size_t i = 0, end = set->dimension; i < end; i++) {
            low[i] = std::min(low[i], elements[i]);
            high[i] = std::max(high[i], elements[i]);
        }
        if (set->observed == 1 || set->gaps.size() == gaps_max) return true;
        set->gaps.push_back(float(set->between(elements.data(), set->previous.data(), set->dimension)));
        set->previous = elements;
    } catch (...) {
        // Without statistics the set keeps floats.
        set->previous.clear();
        set->gaps.clear();
    }
    return true;
}

ptrdiff_t vector_set_plan(VectorSet *set, bool may_quantize) {
    size_t dimension = set->dimension;
    std::vector<float> gaps = std::move(set->gaps), high = std::move(set->high);
    set->previous = std::vector<float>();
    if (may_quantize && !gaps.empty() && dimension >= quantized_dimension_min && dimension <= quantized_dimension_max) {
        float step = 0;
        for (size_t i = 0; i < dimension; i++) step = std::max(step, (high[i] - set->low[i]) / 255);
        std::nth_element(gaps.begin(), gaps.begin() + gaps.size() / 2, gaps.end());
        // An outlier stretches the step until it blurs the typical distance between two vectors.
        double blur = double(step) * step * double(dimension);
        if (std::isnormal(step) && std::isnormal(1 / step) && blur <= gaps[gaps.size() / 2] / 64) {
            set->step = step;
            set->stride = dimension;
            set->between = kernel<IntegerDistance<uint8_t>>();
            set->to_query =
                set->metric == VectorDotProduct ? kernel<NegatedProduct<uint8_t>>() : kernel<SquaredDistance<float, uint8_t>>();
        }
    }
    set->per_chunk = std::max<size_t>(set->observed, 1);
    return set->observed * set->stride + 8 * dimension;
}

int vector_set_add(VectorSet *set, const void *vector) try {
    const float *elements = set->scratch.data();
    if (!set->decode(vector, set->scratch.data())) return 0;
    if (set->count == set->chunks.size() * set->per_chunk) {
        std::unique_ptr<uint8_t[]> chunk(new uint8_t[set->per_chunk * set->stride]);
        prefer_large_pages(chunk.get(), set->per_chunk * set->stride);
        set->chunks.push_back(std::move(chunk));
    }
    uint8_t *stored = const_cast<uint8_t *>(set->at(set->count++));
    if (set->metric == VectorDotProduct) {
        set->length_max = std::max(set->length_max, std::sqrt(squared_length(vector, set->dimension)));
    }
    if (set->step == 0) {
        memcpy(stored, elements, set->stride);
        return 1;
    }
    const float *low = set->low.data(), inverse = 1 / set->step;
    for (size_t i = 0, end = set->dimension; i < end; i++) {
        stored[i] = uint8_t(std::min(std::max((elements[i] - low[i]) * inverse + 0.5f, 0.0f), 255.0f));
    }
    return 1;
} catch (...) {
    return -1;
}

ptrdiff_t vector_set_bytes(const VectorSet *set) { return set->count * set->stride + 8 * set->dimension; }

ptrdiff_t vector_set_scan(const VectorSet *set, const void *query, ptrdiff_t first, ptrdiff_t end, ptrdiff_t wanted,
                          VectorHit *hits) try {
    VectorSet::Query prepared = set->prepare(query);
    ptrdiff_t count = 0;
    for (VectorSet::Scored scored : set->scan(prepared, first, end, wanted)) hits[count++] = set->hit(prepared, scored);
    return count;
} catch (...) {
    return -1;
}
