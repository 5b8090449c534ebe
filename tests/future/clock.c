/* Sets the wall clock and the times of files AHEAD seconds ahead in each process that loads it.
 *
 * libfaketime needs a variable to leave the monotonic clock alone, and tests start programs without any. */
#define _GNU_SOURCE
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *now) {
    int failed = syscall(SYS_clock_gettime, clock, now);
    if (!failed && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)) now->tv_sec += AHEAD;
    return failed;
}

int gettimeofday(struct timeval *now, void *zone) {
    int failed = syscall(SYS_gettimeofday, now, zone);
    if (!failed) now->tv_sec += AHEAD;
    return failed;
}

time_t time(time_t *copy) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    if (copy) *copy = now.tv_sec;
    return now.tv_sec;
}

/* Rust reads and sets the times of files with these two. */
int statx(int dir, const char *path, int flags, unsigned mask, struct statx *about) {
    int failed = syscall(SYS_statx, dir, path, flags, mask, about);
    if (!failed) about->stx_mtime.tv_sec += AHEAD;
    return failed;
}

int futimens(int file, const struct timespec times[2]) {
    if (!times) return syscall(SYS_utimensat, file, NULL, NULL, 0);
    struct timespec real[2] = {times[0], times[1]};
    real[1].tv_sec -= AHEAD;
    return syscall(SYS_utimensat, file, NULL, real, 0);
}
