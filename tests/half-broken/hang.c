/* Preloaded into a server: its syncs do not return while the file that HANG_WHILE names exists. */
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static int sync_later(long call, int fd) {
    const char *path = getenv("HANG_WHILE");
    while (path && access(path, F_OK) == 0) usleep(20000);
    return syscall(call, fd);
}

int fsync(int fd) { return sync_later(SYS_fsync, fd); }
int fdatasync(int fd) { return sync_later(SYS_fdatasync, fd); }
