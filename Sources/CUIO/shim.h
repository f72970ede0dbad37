// SPDX-License-Identifier: Apache-2.0
// Reads that answer only from the page cache, and that don't change when a file was last read; writes past that cache; how
// many files may be open; threads that run when no other wants to.
#include <fcntl.h>
#include <linux/fs.h>
#include <sched.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/types.h>
#include <sys/uio.h>
#include <unistd.h>

// Which <sys/uio.h> declares with _GNU_SOURCE alone.
extern ssize_t preadv2(int, const struct iovec *, int, off_t, int);

// With O_NOATIME, which <fcntl.h> declares with _GNU_SOURCE alone. Only a file's owner may ask for it; for
// others reads go on as before.
static inline void tholos_keep_access_time(int file) {
#ifdef __O_NOATIME
    fcntl(file, F_SETFL, __O_NOATIME);
#else
    (void)file;
#endif
}

// With O_DIRECT, which <fcntl.h> declares with _GNU_SOURCE alone. Not every file system has it.
static inline int tholos_open_direct(const char *path) {
#ifdef __O_DIRECT
    return open(path, O_WRONLY | O_CLOEXEC | __O_DIRECT);
#else
    (void)path;
    return -1;
#endif
}

static inline ssize_t tholos_pread_cached(int file, void *bytes, size_t count, off_t offset) {
    struct iovec vector = {bytes, count};
    return preadv2(file, &vector, 1, offset, RWF_NOWAIT);
}

// Lets the process have as many files open as it may, up to a million. Most systems give it 1,024 to begin with.
static inline void tholos_raise_file_limit(void) {
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0) return;
    rlim_t wanted = limit.rlim_max < (1 << 20) ? limit.rlim_max : (1 << 20);
    if (limit.rlim_cur >= wanted) return;
    limit.rlim_cur = wanted;
    setrlimit(RLIMIT_NOFILE, &limit);
}

// Gives the calling thread the policy SCHED_IDLE, which <sched.h> declares with _GNU_SOURCE alone. Its reads and writes get the
// lowest level of the ordinary class (ioprio_set(2)): in the idle one they could wait for seconds, and the file system's journal
// for them.
static inline void tholos_run_when_idle(void) {
    enum { policy_idle = 5, who_thread = 1, class_best_effort = 2, class_shift = 13, level_lowest = 7 };
    struct sched_param none = {0};
    if (syscall(SYS_ioprio_set, who_thread, 0, class_best_effort << class_shift | level_lowest) != 0) return;
    sched_setscheduler(0, policy_idle, &none);
}
