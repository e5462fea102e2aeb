/* Preloaded into a member. Counts its reads of files, and gives those that miss the page cache a minimum duration. Only the calling
   thread sleeps, so parallel reads overlap. KVBENCH_READS names the file that holds `struct shared`. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#define SECOND_NS 1000000000
/* The offset with which preadv2 uses and advances the file's position. */
#define CURRENT_OFFSET (-1)

static struct shared {
    _Atomic uint64_t latency_ns, reads, misses;
} *shared;

__attribute__((constructor)) static void map_shared(void) {
    const char *name = getenv("KVBENCH_READS");
    if (!name) return;
    int file = open(name, O_RDWR | O_CLOEXEC);
    shared = mmap(0, sizeof *shared, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (shared == MAP_FAILED) abort();
    close(file);
}

static ssize_t read_file(int file, char *buffer, size_t length, off64_t offset) {
    struct timespec end;
    clock_gettime(CLOCK_MONOTONIC, &end);
    ssize_t cached = preadv64v2(file, &(struct iovec){buffer, length}, 1, offset, RWF_NOWAIT);
    /* For example, a file system that does not support the flag. */
    if (cached < 0 && errno != EAGAIN) return preadv64v2(file, &(struct iovec){buffer, length}, 1, offset, 0);
    shared->reads++;
    if (cached == (ssize_t)length) return cached;
    if (cached < 0) cached = 0;
    if (offset != CURRENT_OFFSET) offset += cached;
    ssize_t rest = preadv64v2(file, &(struct iovec){buffer + cached, length - cached}, 1, offset, 0);
    if (rest <= 0) return cached ? cached : rest;

    shared->misses++;
    uint64_t latency_ns = shared->latency_ns, end_ns = end.tv_nsec + latency_ns;
    end.tv_sec += end_ns / SECOND_NS;
    end.tv_nsec = end_ns % SECOND_NS;
    while (latency_ns && clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &end, 0) == EINTR) {}
    return cached + rest;
}

ssize_t pread64(int file, void *buffer, size_t length, off64_t offset) {
    return shared && offset >= 0 ? read_file(file, buffer, length, offset) : syscall(SYS_pread64, file, buffer, length, offset);
}

ssize_t read(int file, void *buffer, size_t length) {
    struct stat status;
    /* The files in /proc and /sys have no blocks. */
    int is_on_disk = shared && !fstat(file, &status) && S_ISREG(status.st_mode) && status.st_blocks;
    return is_on_disk ? read_file(file, buffer, length, CURRENT_OFFSET) : syscall(SYS_read, file, buffer, length);
}
