// SPDX-License-Identifier: Apache-2.0
// What the processor and the system's memory can do and Swift has no word for.
#include <malloc.h>
#include <stdint.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

// Since Linux 6.1.
#ifndef MADV_COLLAPSE
#define MADV_COLLAPSE 25
#endif

static inline void tholos_prefetch(const void *address) { __builtin_prefetch(address); }

// Advice alone: what the system can't do it leaves.
static inline void tholos_prefer_large_pages(long start, long count) {
    madvise((void *)start, (size_t)count, MADV_HUGEPAGE);
}

static inline void tholos_gather_large_page(long start, long count) {
    madvise((void *)start, (size_t)count, MADV_COLLAPSE);
}

// Enlarges an anonymous mapping without copying it. Returns its new address, or NULL with the mapping unchanged.
// The new address is a multiple of `alignment`, so that large pages move whole.
static inline void *tholos_grow_mapping(void *start, size_t count, size_t new_count, size_t alignment) {
    enum { may_move = 1, fixed = 2 };
    char *area = mmap(NULL, new_count + alignment, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    if (area == MAP_FAILED) return NULL;
    size_t head = -(uintptr_t)area & (alignment - 1);
    char *target = area + head;
    if (head > 0) munmap(area, head);
    munmap(target + new_count, alignment - head);
    if (syscall(SYS_mremap, start, count, new_count, may_move | fixed, target) != -1) return target;
    // A failed call may have unmapped the target, which another thread may own by now. Leaking address space is the lesser harm.
    return NULL;
}

static inline void tholos_prefer_pages_in(void *start, size_t count, _Bool large) {
    madvise(start, count, large ? MADV_HUGEPAGE : MADV_NOHUGEPAGE);
}

static inline void tholos_heap_set_thresholds(int mapping, int trim) {
    mallopt(M_MMAP_THRESHOLD, mapping);
    mallopt(M_TRIM_THRESHOLD, trim);
}

static inline void tholos_heap_limit_arenas(int count) { mallopt(M_ARENA_MAX, count); }

static inline void tholos_heap_trim(void) { malloc_trim(0); }

static inline void tholos_heap_usage(size_t *used, size_t *unused) {
    struct mallinfo2 info = mallinfo2();
    *used = info.uordblks + info.hblkhd;
    *unused = info.fordblks;
}
