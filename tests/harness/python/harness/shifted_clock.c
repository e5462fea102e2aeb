// Preloaded to add KVFLEET_CLOCK_SHIFT seconds to a program's wall clock, so that recorded sessions and tokens never expire.
// KVFLEET_FILE_CLOCK_SHIFT does the same for the times of files, which are the clock of a local repository.
#define _GNU_SOURCE
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *time) {
  int result = syscall(SYS_clock_gettime, clock, time);
  if (result == 0 && clock == CLOCK_REALTIME) time->tv_sec += atol(getenv("KVFLEET_CLOCK_SHIFT"));
  return result;
}

int statx(int directory, const char *path, int flags, unsigned mask, struct statx *status) {
  int result = syscall(SYS_statx, directory, path, flags, mask, status);
  const char *shift = getenv("KVFLEET_FILE_CLOCK_SHIFT");
  if (result == 0 && shift) status->stx_mtime.tv_sec += atol(shift);
  return result;
}
