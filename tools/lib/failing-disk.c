// SPDX-License-Identifier: Apache-2.0
// A library to preload into a node. Its syncs hang while the file DISK_HANGS exists, and its syncs and writes fail while DISK_FAILS does.
// While DISK_FULL exists, the disk has no free byte. While DISK_SLOW does, each sync takes two seconds.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <stdlib.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "split-writes.h"

static int is_on(const char *variable) {
    const char *path = getenv(variable);
    return path && access(path, F_OK) == 0;
}

static int fails(void) {
    int error = is_on("DISK_FAILS") ? EIO : is_on("DISK_FULL") ? ENOSPC : 0;
    if (!error) return 0;
    errno = error;
    return 1;
}

static int synchronize(long call, int descriptor) {
    while (is_on("DISK_HANGS")) sleep(1);
    if (is_on("DISK_SLOW")) sleep(2);
    return fails() ? -1 : (int)syscall(call, descriptor);
}

ssize_t pwrite(int descriptor, const void *bytes, size_t size, off_t offset) {
    return fails() ? -1 : syscall(SYS_pwrite64, descriptor, bytes, size, offset);
}

int fdatasync(int descriptor) { return synchronize(SYS_fdatasync, descriptor); }

int fsync(int descriptor) { return synchronize(SYS_fsync, descriptor); }

int statvfs(const char *path, struct statvfs *space) {
    int (*next)(const char *, struct statvfs *) = dlsym(RTLD_NEXT, "statvfs");
    int result = next(path, space);
    if (result == 0 && is_on("DISK_FULL")) space->f_bavail = 0;
    return result;
}
