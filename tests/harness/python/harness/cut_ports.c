// Preloaded to cut a member off without root. While the directory KVFLEET_CUT_PORTS has a file that is named after either port of a
// connection, receiving from that connection fails.
#define _GNU_SOURCE
#include <errno.h>
#include <limits.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

static int is_cut(const char *directory, int socket, __typeof__(getsockname) *get_address) {
  struct sockaddr_in address;
  socklen_t length = sizeof address;
  char path[PATH_MAX];
  if (get_address(socket, (struct sockaddr *)&address, &length) != 0 || address.sin_family != AF_INET) {
    return 0;
  }
  snprintf(path, sizeof path, "%s/%u", directory, ntohs(address.sin_port));
  return access(path, F_OK) == 0;
}

ssize_t recv(int socket, void *buffer, size_t length, int flags) {
  const char *directory = getenv("KVFLEET_CUT_PORTS");
  if (directory && access(directory, F_OK) == 0 && (is_cut(directory, socket, getsockname) || is_cut(directory, socket, getpeername))) {
    errno = ECONNRESET;
    return -1;
  }
  return recvfrom(socket, buffer, length, flags, NULL, NULL);
}
