// Preloaded to advance the Raft log one flush at a time. While the directory GATE exists, each flush of the log creates the file
// GATE/waiting, and waits until that file is removed.
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

int fdatasync(int descriptor) {
  char link[64], path[4096] = {0};
  snprintf(link, sizeof link, "/proc/self/fd/%d", descriptor);
  if (readlink(link, path, sizeof path - 1) > 0 && strstr(path, "/raft/")) {
    int marker = creat(GATE "/waiting", 0600);
    if (marker >= 0) close(marker);
    while (access(GATE "/waiting", F_OK) == 0) usleep(1000);
  }
  return syscall(SYS_fdatasync, descriptor);
}
