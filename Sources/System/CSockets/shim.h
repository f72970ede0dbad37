// SPDX-License-Identifier: Apache-2.0

// The system calls of the event loop that Swift's Glibc module lacks.
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/syscall.h>
#include <sys/timerfd.h>
#include <unistd.h>

// <sys/socket.h> declares accept4 only with _GNU_SOURCE.
extern int tholos_accept4(int listener, void *address, unsigned *length, int flags) __asm__("accept4");

static inline int tholos_set_timer(int timer, unsigned long nanoseconds) {
    struct itimerspec time = {{0, 0}, {nanoseconds / 1000000000, nanoseconds % 1000000000}};
    return timerfd_settime(timer, 0, &time, 0);
}
