// SPDX-License-Identifier: Apache-2.0
// A library to preload into nodes. It adds their allocations, syncs and internode messages to the counters in the file COUNTER_FILE.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/uio.h>
#include <unistd.h>

// Each MessageKind has a counter from MESSAGES on. Compressed messages count as kind 0.
enum { ALLOCATIONS, LOG_SYNCS, OTHER_SYNCS, MESSAGES, COUNTER_COUNT = MESSAGES + 256 };
// See InternodeFrame. A frame's head is its header, and the version and kind of its message.
enum { PLAIN_FRAME = 0, HELLO_FRAME = 2, HEADER_SIZE = 13, HEAD_SIZE = 15, DESCRIPTOR_COUNT = 4096 };

#define FIND_REAL(name)            \
    static __typeof__(name) *real; \
    if (!real) real = dlsym(RTLD_NEXT, #name)

static uint64_t *counters;

static struct Stream {
    enum { UNKNOWN, INTERNODE, OTHER } use;
    unsigned char head[HEAD_SIZE];
    size_t head_size;
    size_t body_left;
} streams[DESCRIPTOR_COUNT];

__attribute__((constructor)) static void map_counters(void) {
    int file = open(getenv("COUNTER_FILE"), O_RDWR | O_CLOEXEC);
    counters = mmap(NULL, COUNTER_COUNT * sizeof *counters, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (counters == MAP_FAILED) abort();
}

static void count(int counter) {
    if (counters) __atomic_fetch_add(&counters[counter], 1, __ATOMIC_RELAXED);
}

// dlsym allocates, so these call glibc's own names.
void *__libc_malloc(size_t size);
void *__libc_calloc(size_t number, size_t size);
void *__libc_realloc(void *old, size_t size);
void *__libc_memalign(size_t alignment, size_t size);

void *malloc(size_t size) {
    count(ALLOCATIONS);
    return __libc_malloc(size);
}

void *calloc(size_t number, size_t size) {
    count(ALLOCATIONS);
    return __libc_calloc(number, size);
}

void *realloc(void *old, size_t size) {
    count(ALLOCATIONS);
    return __libc_realloc(old, size);
}

int posix_memalign(void **result, size_t alignment, size_t size) {
    count(ALLOCATIONS);
    *result = __libc_memalign(alignment, size);
    return *result ? 0 : ENOMEM;
}

static void count_sync(int descriptor) {
    char name[32];
    char path[4096] = {0};
    snprintf(name, sizeof name, "/proc/self/fd/%d", descriptor);
    count(readlink(name, path, sizeof path - 1) > 0 && strstr(path, "/commitlog/") ? LOG_SYNCS : OTHER_SYNCS);
}

int fsync(int descriptor) {
    FIND_REAL(fsync);
    count_sync(descriptor);
    return real(descriptor);
}

int fdatasync(int descriptor) {
    FIND_REAL(fdatasync);
    count_sync(descriptor);
    return real(descriptor);
}

// Follows the frames of a connection that has begun with a node's greeting.
static void count_messages(int descriptor, const unsigned char *bytes, ssize_t size) {
    if (size <= 0 || descriptor >= DESCRIPTOR_COUNT) return;
    struct Stream *stream = &streams[descriptor];
    if (stream->use == UNKNOWN) {
        int greets = size >= HEADER_SIZE + 6 && bytes[4] == HELLO_FRAME && !memcmp(bytes + HEADER_SIZE, "THOLOS", 6);
        stream->use = greets ? INTERNODE : OTHER;
    }
    for (ssize_t index = 0; stream->use == INTERNODE && index < size; index++) {
        if (stream->body_left > 0) {
            stream->body_left--;
            continue;
        }
        unsigned char *head = stream->head;
        head[stream->head_size++] = bytes[index];
        if (stream->head_size < HEAD_SIZE) continue;
        stream->head_size = 0;
        stream->body_left = ((size_t)head[0] << 24 | head[1] << 16 | head[2] << 8 | head[3]) - (HEAD_SIZE - HEADER_SIZE);
        if (head[4] != HELLO_FRAME) count(MESSAGES + (head[4] == PLAIN_FRAME ? head[HEAD_SIZE - 1] : 0));
    }
}

ssize_t write(int descriptor, const void *bytes, size_t size) {
    FIND_REAL(write);
    ssize_t written = real(descriptor, bytes, size);
    count_messages(descriptor, bytes, written);
    return written;
}

ssize_t send(int descriptor, const void *bytes, size_t size, int flags) {
    FIND_REAL(send);
    ssize_t written = real(descriptor, bytes, size, flags);
    count_messages(descriptor, bytes, written);
    return written;
}

ssize_t writev(int descriptor, const struct iovec *parts, int part_count) {
    FIND_REAL(writev);
    ssize_t written = real(descriptor, parts, part_count);
    for (ssize_t left = written; left > 0; parts++) {
        ssize_t size = (ssize_t)parts->iov_len;
        count_messages(descriptor, parts->iov_base, left < size ? left : size);
        left -= size;
    }
    return written;
}

int close(int descriptor) {
    FIND_REAL(close);
    if (descriptor >= 0 && descriptor < DESCRIPTOR_COUNT) memset(&streams[descriptor], 0, sizeof streams[0]);
    return real(descriptor);
}
