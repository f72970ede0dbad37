// SPDX-License-Identifier: Apache-2.0
// Reads that answer only from the page cache, and that don't change when a file was last read; writes past that cache; how
// many files may be open and CPUs be used; reads of mapped files; the priority of threads; crash reports.
#include <errno.h>
#include <execinfo.h>
#include <fcntl.h>
#include <linux/fs.h>
#include <signal.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/types.h>
#include <sys/uio.h>
#include <sys/vfs.h>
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

// Lets the process have as many files open as it may, up to a million, and returns the limit. Most systems give it 1,024 to
// begin with.
static inline long tholos_raise_file_limit(void) {
    const rlim_t most = 1 << 20;
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0) return 1024;
    struct rlimit raised = {limit.rlim_max < most ? limit.rlim_max : most, limit.rlim_max};
    if (limit.rlim_cur < raised.rlim_cur && setrlimit(RLIMIT_NOFILE, &raised) != 0) return (long)limit.rlim_cur;
    return (long)raised.rlim_cur;
}

// Counts the CPUs in the process's affinity mask. <sched.h> declares sched_getaffinity with _GNU_SOURCE alone.
static inline long tholos_allowed_processors(void) {
    unsigned long mask[1024] = {0};
    long size = syscall(SYS_sched_getaffinity, getpid(), sizeof mask, mask);
    if (size <= 0) return sysconf(_SC_NPROCESSORS_ONLN);
    long count = 0;
    for (size_t word = 0; word < (size_t)size / sizeof *mask; word++) count += __builtin_popcountl(mask[word]);
    return count;
}

// Sets the calling thread's scheduling, with a nice value relative to the process (sched_setattr(2), which glibc 2.36 lacks).
// It fails if the operator has chosen another policy than the default. Kernels before 6.12 ignore the slice.
static inline long tholos_schedule_thread(int is_batch, int niceness, unsigned long slice) {
    struct {
        unsigned size, policy;
        unsigned long flags;
        int nice;
        unsigned priority;
        unsigned long runtime, deadline, period;
    } attributes = {sizeof attributes, is_batch ? 3 : 0, 0, getpriority(PRIO_PROCESS, getpid()) + niceness, 0, slice, 0, 0};
    if (syscall(SYS_sched_getscheduler, getpid()) != 0) return -1;
    return syscall(SYS_sched_setattr, 0, &attributes, 0);
}

// Copies from a mapped file. The kernel does the copy where it may, so that a disk error gives a short count and not SIGBUS.
static inline ssize_t tholos_copy_mapped(void *to, void *from, size_t count) {
    struct iovec local = {to, count}, remote = {from, count};
    ssize_t copied = syscall(SYS_process_vm_readv, getpid(), &local, 1UL, &remote, 1UL, 0UL);
    if (copied >= 0 || (errno != ENOSYS && errno != EPERM)) return copied;
    memcpy(to, from, count);
    return (ssize_t)count;
}

// In C, because a signal handler must not allocate or take locks.
static inline void tholos_report_crash(int number) {
    // Ends the process even if the unwinder or the write blocks.
    alarm(2);
    char line[] = "Crashed with signal 00. Stack trace (addr2line resolves the offsets):\n";
    line[20] += number / 10;
    line[21] += number % 10;
    void *frames[64];
    if (write(2, line, sizeof line - 1) > 0) backtrace_symbols_fd(frames, backtrace(frames, 64), 2);
    raise(number);
    // The first process of a container ignores signals that it raises itself.
    _exit(128 + number);
}

static inline void tholos_report_crash_on(int number) {
    // The first call loads the unwinder, which allocates.
    void *frame;
    backtrace(&frame, 1);
    struct sigaction action = {.sa_handler = tholos_report_crash, .sa_flags = SA_ONSTACK | SA_RESETHAND | SA_NODEFER};
    sigaction(number, &action, NULL);
}

static inline long tholos_sync_volume(int descriptor) { return syscall(SYS_syncfs, descriptor); }

// Allocates a part of a file, and keeps its size. The mode 1 is FALLOC_FL_KEEP_SIZE.
static inline long tholos_allocate(int descriptor, long offset, long count) { return syscall(SYS_fallocate, descriptor, 1, offset, count); }

// The magic number of a file's file system, or 0 if it is unknown.
static inline long tholos_volume_type(int descriptor) {
    struct statfs status;
    return fstatfs(descriptor, &status) == 0 ? status.f_type : 0;
}
