// SPDX-License-Identifier: Apache-2.0
// A library to preload into a node. Its syncs hang while the file DISK_HANGS exists, and its syncs and writes fail while DISK_FAILS does.

#define _GNU_SOURCE
#include <errno.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static int is_on(const char *variable) {
    const char *path = getenv(variable);
    return path && access(path, F_OK) == 0;
}

static int fails(void) {
    if (!is_on("DISK_FAILS")) return 0;
    errno = EIO;
    return 1;
}

static int synchronize(long call, int descriptor) {
    while (is_on("DISK_HANGS")) sleep(1);
    return fails() ? -1 : (int)syscall(call, descriptor);
}

ssize_t pwrite(int descriptor, const void *bytes, size_t size, off_t offset) {
    return fails() ? -1 : syscall(SYS_pwrite64, descriptor, bytes, size, offset);
}

int fdatasync(int descriptor) { return synchronize(SYS_fdatasync, descriptor); }

int fsync(int descriptor) { return synchronize(SYS_fsync, descriptor); }
