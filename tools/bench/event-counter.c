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
// See InternodeFrame and InternodeMessage. A frame's head ends with the first byte of its message's body.
enum { PLAIN_FRAME = 0, HELLO_FRAME = 2, HEADER_SIZE = 13, KIND_OFFSET = 14, REQUEST_OFFSET = 15, HEAD_SIZE = 32 };
enum { CLOCK = 29, CLOCK_ANSWER = 30, READ_WALL_CLOCK = 4 };
enum { DESCRIPTOR_COUNT = 4096 };

#define FIND_REAL(name)            \
    static __typeof__(name) *real; \
    if (!real) real = dlsym(RTLD_NEXT, #name)

static uint64_t *counters;

static struct Stream {
    enum { UNKNOWN, INTERNODE, OTHER } use;
    unsigned char head[HEAD_SIZE];
    size_t offset;
} streams[DESCRIPTOR_COUNT];

__attribute__((constructor)) static void map_counters(void) {
    int file = open(getenv("COUNTER_FILE"), O_RDWR | O_CLOEXEC);
    counters = mmap(NULL, COUNTER_COUNT * sizeof *counters, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    close(file);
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

// Nodes sample each other's wall clocks all the time. All clock answers look alike, so they count with their requests.
static void count_frame(const unsigned char *head) {
    static const unsigned char no_request[8] = {0};
    int kind = head[4] == PLAIN_FRAME ? head[KIND_OFFSET] : 0;
    if (head[4] == HELLO_FRAME || kind == CLOCK_ANSWER || (kind == CLOCK && head[HEAD_SIZE - 1] == READ_WALL_CLOCK)) return;
    count(MESSAGES + kind);
    if (kind == CLOCK && memcmp(head + REQUEST_OFFSET, no_request, sizeof no_request)) count(MESSAGES + CLOCK_ANSWER);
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
        unsigned char *head = stream->head;
        if (stream->offset < HEAD_SIZE) head[stream->offset] = bytes[index];
        stream->offset++;
        if (stream->offset < HEADER_SIZE + ((size_t)head[0] << 24 | head[1] << 16 | head[2] << 8 | head[3])) continue;
        count_frame(head);
        stream->offset = 0;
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
