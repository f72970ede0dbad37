// SPDX-License-Identifier: Apache-2.0
// Serves a disk image over FUSE as a disk with a volatile cache: volatile-disk IMAGE MOUNT-POINT CONTROL-FILE.
// At a cut it kills the disk's user. When it is unmounted, it undoes all later writes, and those since the last flush or some of them.

#define _GNU_SOURCE
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/uio.h>
#include <unistd.h>

enum { KEEP_NOTHING, KEEP_SOME_REQUESTS, KEEP_SOME_SECTORS, STYLE_COUNT };
enum { SECTOR = 512 };

// Shared with volatile_disk.py. The power fails instead of the flush that counts `flushes` down to 0, or at once if `is_due`.
struct control {
    long is_off, is_due, flushes, seed, user;
};

// `bytes` holds the old contents, and then the new.
struct change {
    long offset, size;
    char *bytes;
};

static volatile struct control *control;
static struct change *changes;
static long count, count_at_cut;
static int fuse, image;

static void reply(const struct fuse_in_header *in, int error, void *body, size_t size) {
    struct fuse_out_header out = {sizeof out + size, -error, in->unique};
    const struct iovec parts[] = {{&out, sizeof out}, {body, size}};
    if (writev(fuse, parts, 2) < 0 && errno != ENOENT) warn("reply");
}

static void store(const char *bytes, long size, long offset) {
    if (pwrite(image, bytes, size, offset) != size) err(1, "write to the image");
}

static void lose_power(void) {
    if (control->is_off) return;
    if (control->user > 0) kill(control->user, SIGKILL);
    count_at_cut = count;
    control->is_off = 1;
}

static void write_to_cache(const struct fuse_write_in *request) {
    struct change change = {request->offset, request->size, malloc(2 * request->size)};
    struct change *grown = reallocarray(changes, count + 1, sizeof change);
    if (!grown || !change.bytes) abort();
    changes = grown;
    if (pread(image, change.bytes, change.size, change.offset) != change.size) err(1, "read the image");
    memcpy(change.bytes + change.size, request + 1, change.size);
    store(change.bytes + change.size, change.size, change.offset);
    changes[count++] = change;
}

static void flush(void) {
    if (count > 0 && control->flushes > 0 && --control->flushes == 0) lose_power();
    while (!control->is_off && count > 0) free(changes[--count].bytes);
}

static void serve(const struct fuse_in_header *in) {
    if (control->is_due) lose_power();
    switch (in->opcode) {
    case FUSE_INIT: {
        struct fuse_init_out out = {.major = 7, .minor = 31, .max_write = 1 << 17, .flags = FUSE_BIG_WRITES};
        reply(in, 0, &out, sizeof out);
        break;
    }
    case FUSE_GETATTR:
    case FUSE_SETATTR: {
        struct fuse_attr file = {.ino = 1, .size = lseek(image, 0, SEEK_END), .mode = S_IFREG | 0600, .nlink = 1};
        struct fuse_attr_out out = {.attr_valid = 9999, .attr = file};
        reply(in, 0, &out, sizeof out);
        break;
    }
    case FUSE_OPEN: {
        struct fuse_open_out out = {0};
        reply(in, 0, &out, sizeof out);
        break;
    }
    case FUSE_READ: {
        static char data[1 << 20];
        const struct fuse_read_in *request = (const void *)(in + 1);
        reply(in, 0, data, pread(image, data, request->size, request->offset));
        break;
    }
    case FUSE_WRITE: {
        const struct fuse_write_in *request = (const void *)(in + 1);
        struct fuse_write_out out = {.size = request->size};
        write_to_cache(request);
        reply(in, 0, &out, sizeof out);
        break;
    }
    case FUSE_FSYNC:
        flush();
        reply(in, 0, NULL, 0);
        break;
    case FUSE_FLUSH:
    case FUSE_RELEASE:
    case FUSE_DESTROY: reply(in, 0, NULL, 0); break;
    case FUSE_FORGET:
    case FUSE_BATCH_FORGET:
    case FUSE_INTERRUPT: break;
    default: reply(in, ENOSYS, NULL, 0);
    }
}

static void lose_cache(void) {
    const long style = control->seed % STYLE_COUNT;
    for (long index = count - 1; index >= 0; index--) store(changes[index].bytes, changes[index].size, changes[index].offset);
    srand(control->seed);
    for (long index = 0; index < count_at_cut && style != KEEP_NOTHING; index++) {
        const struct change change = changes[index];
        const int keeps_request = rand() & 1;
        for (long at = 0; at < change.size; at += SECTOR) {
            if (style == KEEP_SOME_REQUESTS ? keeps_request : rand() & 1) store(change.bytes + change.size + at, SECTOR, change.offset + at);
        }
    }
}

int main(int argc, char **argv) {
    static long request[1 << 18];
    char options[99];
    if (argc != 4) errx(2, "expected IMAGE MOUNT-POINT CONTROL-FILE");
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    const int shared = open(argv[3], O_RDWR);
    control = mmap(NULL, sizeof *control, PROT_READ | PROT_WRITE, MAP_SHARED, shared, 0);
    close(shared);
    image = open(argv[1], O_RDWR);
    fuse = open("/dev/fuse", O_RDWR);
    if (control == MAP_FAILED || image < 0 || fuse < 0) err(1, "open");
    snprintf(options, sizeof options, "fd=%d,rootmode=100000,user_id=0,group_id=0,max_read=1048576", fuse);
    if (mount("disk", argv[2], "fuse", 0, options)) err(1, "mount");
    puts("mounted");
    fflush(stdout);
    for (;;) {
        if (read(fuse, request, sizeof request) > 0) serve((const void *)request);
        else if (errno == ENODEV) break;
    }
    if (control->is_off) lose_cache();
    return 0;
}
