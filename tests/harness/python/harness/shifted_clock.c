// Preloaded to add KVFLEET_CLOCK_SHIFT seconds to a program's wall clock, so that recorded sessions and tokens never expire.
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *time) {
  int result = syscall(SYS_clock_gettime, clock, time);
  if (result == 0 && clock == CLOCK_REALTIME) time->tv_sec += atol(getenv("KVFLEET_CLOCK_SHIFT"));
  return result;
}
