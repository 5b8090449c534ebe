/* Preloaded into a server: its syncs do not return while the file that HANG_WHILE names exists.
 * With HANG_IN, that holds only for files with this text in their path. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static int is_affected(int fd) {
    const char *part = getenv("HANG_IN");
    char link[32], path[4096] = {0};
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    return !part || (readlink(link, path, sizeof path - 1) > 0 && strstr(path, part));
}

static int sync_later(long call, int fd) {
    const char *path = getenv("HANG_WHILE");
    while (path && access(path, F_OK) == 0 && is_affected(fd)) usleep(20000);
    return syscall(call, fd);
}

int fsync(int fd) { return sync_later(SYS_fsync, fd); }
int fdatasync(int fd) { return sync_later(SYS_fdatasync, fd); }
