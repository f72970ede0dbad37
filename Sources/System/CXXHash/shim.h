// SPDX-License-Identifier: Apache-2.0
// The header-only form of libxxhash, so that the vectorised XXH3 is compiled into the caller.
#define XXH_INLINE_ALL
// Swift reads headers as if nothing were optimised; else XXH3's steps would be calls.
#define XXH_NO_INLINE_HINTS 0
#include <xxhash.h>

// XXH_INLINE_ALL renames what it defines, so Swift reaches it by these names.
static inline XXH64_hash_t tholos_xxh3_64(const void *bytes, size_t count, XXH64_hash_t seed) {
    return seed == 0 ? XXH3_64bits(bytes, count) : XXH3_64bits_withSeed(bytes, count, seed);
}

static inline XXH128_hash_t tholos_xxh3_128(const void *bytes, size_t count) {
    return XXH3_128bits(bytes, count);
}

// The hash of bytes that come one after the other.
static inline void *tholos_xxh3_begin(XXH64_hash_t seed) {
    XXH3_state_t *state = XXH3_createState();
    if (state) XXH3_64bits_reset_withSeed(state, seed);
    return state;
}

static inline void tholos_xxh3_add(void *state, const void *bytes, size_t count) {
    XXH3_64bits_update((XXH3_state_t *)state, bytes, count);
}

static inline XXH64_hash_t tholos_xxh3_value(const void *state) {
    return XXH3_64bits_digest((const XXH3_state_t *)state);
}

static inline void tholos_xxh3_end(void *state) { XXH3_freeState((XXH3_state_t *)state); }
