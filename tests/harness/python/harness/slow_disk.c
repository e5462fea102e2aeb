// Preloaded to slow a running member's disk without root. While the file KVFLEET_SLOW_DISK exists, each flush takes 1 ms longer for each
// byte of that file.
#define _GNU_SOURCE
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static int flush(long call, int descriptor) {
  const char *path = getenv("KVFLEET_SLOW_DISK");
  struct stat file;
  if (path && stat(path, &file) == 0) {
    usleep(file.st_size * 1000);
  }
  return syscall(call, descriptor);
}

int fsync(int descriptor) { return flush(SYS_fsync, descriptor); }

int fdatasync(int descriptor) { return flush(SYS_fdatasync, descriptor); }
