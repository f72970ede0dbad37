// SPDX-License-Identifier: Apache-2.0
// A library to preload. It adds the seconds in the file CLOCK_FILE to the wall clock, and leaves the monotonic clock alone.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>

int clock_gettime(clockid_t id, struct timespec *time) {
    static int (*real)(clockid_t, struct timespec *);
    static const volatile int64_t *seconds;
    if (!real) {
        seconds = mmap(NULL, sizeof *seconds, PROT_READ, MAP_SHARED, open(getenv("CLOCK_FILE"), O_RDONLY | O_CLOEXEC), 0);
        real = dlsym(RTLD_NEXT, "clock_gettime");
    }
    int result = real(id, time);
    if (result == 0 && (id == CLOCK_REALTIME || id == CLOCK_REALTIME_COARSE)) time->tv_sec += *seconds;
    return result;
}
