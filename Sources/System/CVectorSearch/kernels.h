// SPDX-License-Identifier: Apache-2.0

// The inner loops. The compiler vectorizes each for the baseline (SSE2 or NEON) and, on x86-64, for AVX2 too.
#ifndef THOLOS_VECTOR_KERNELS_H
#define THOLOS_VECTOR_KERNELS_H

#include <cstddef>
#include <cstdint>
#include <cstring>

namespace vectors {

inline float big_endian(const void *vector, size_t index) {
    uint32_t bits;
    memcpy(&bits, static_cast<const char *>(vector) + 4 * index, 4);
    return __builtin_bit_cast(float, __builtin_bswap32(bits));
}

template <class A, class B> struct SquaredDistance {
    __attribute__((always_inline)) static double run(const void *a, const void *b, size_t count) {
#pragma clang fp reassociate(on) contract(fast)
        float sum = 0;
#pragma clang loop interleave_count(2)
        for (size_t i = 0; i < count; i++) {
            float difference = float(static_cast<const A *>(a)[i]) - float(static_cast<const B *>(b)[i]);
            sum += difference * difference;
        }
        return sum;
    }
};

// Several times as fast. The caller makes sure that the sum fits.
template <class A> struct IntegerDistance {
    __attribute__((always_inline)) static double run(const void *a, const void *b, size_t count) {
        uint32_t sum = 0;
#pragma clang loop vectorize_width(16) interleave_count(1)
        for (size_t i = 0; i < count; i++) {
            int16_t difference = int16_t(static_cast<const A *>(a)[i] - static_cast<const uint8_t *>(b)[i]);
            sum += uint32_t(int32_t(difference) * difference);
        }
        return sum;
    }
};

template <class B> struct NegatedProduct {
    __attribute__((always_inline)) static double run(const void *a, const void *b, size_t count) {
#pragma clang fp reassociate(on) contract(fast)
        float sum = 0;
#pragma clang loop interleave_count(2)
        for (size_t i = 0; i < count; i++) sum += static_cast<const float *>(a)[i] * float(static_cast<const B *>(b)[i]);
        return -sum;
    }
};

// Over big-endian floats, in doubles.
template <bool isProduct> struct Exact {
    __attribute__((always_inline)) static double run(const void *a, const void *b, size_t count) {
#pragma clang fp reassociate(on) contract(fast)
        double sum = 0;
        for (size_t i = 0; i < count; i++) {
            double x = big_endian(a, i), y = big_endian(b, i);
            sum += isProduct ? x * y : (x - y) * (x - y);
        }
        return sum;
    }
};

using Kernel = double (*)(const void *, const void *, size_t);

template <class Loop> double baseline(const void *a, const void *b, size_t count) { return Loop::run(a, b, count); }

#ifdef __x86_64__
template <class Loop> __attribute__((target("avx2,fma"))) double wide(const void *a, const void *b, size_t count) {
    return Loop::run(a, b, count);
}
#endif

// The fastest form of a loop that this processor can run.
template <class Loop> Kernel kernel() {
#ifdef __x86_64__
    if (__builtin_cpu_supports("avx2") && __builtin_cpu_supports("fma")) return wide<Loop>;
#endif
    return baseline<Loop>;
}

}  // namespace vectors

#endif
