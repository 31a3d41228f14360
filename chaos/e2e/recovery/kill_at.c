// For LD_PRELOAD: sends SIGKILL at the point KILL_AT. There is a point before, within and after each write to a file below
// KILL_BELOW, and before and after each sync of one. Each point adds a byte to the file KILL_COUNT.
#define _GNU_SOURCE
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static int is_watched(int file) {
    char link[64], path[PATH_MAX] = {0};
    const char *below = getenv("KILL_BELOW");
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    return readlink(link, path, sizeof path - 1) > 0 && strncmp(path, below, strlen(below)) == 0;
}

static long point(long result) {
    static atomic_int passed;
    int count = open(getenv("KILL_COUNT"), O_WRONLY | O_CREAT | O_APPEND, 0600);
    syscall(SYS_write, count, ".", 1);
    close(count);
    if (++passed == atoi(getenv("KILL_AT"))) raise(SIGKILL);
    return result;
}

ssize_t write(int file, const void *data, size_t size) {
    if (!is_watched(file) || size < 2) return syscall(SYS_write, file, data, size);
    point(0);
    long first = point(syscall(SYS_write, file, data, size / 2));
    if (first < 0) return first;
    long rest = point(syscall(SYS_write, file, (const char *)data + first, size - first));
    return rest < 0 ? first : first + rest;
}

int fsync(int file) {
    if (!is_watched(file)) return syscall(SYS_fsync, file);
    point(0);
    return point(syscall(SYS_fsync, file));
}
