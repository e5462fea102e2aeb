// Preloaded to resolve every host name to a loopback address, because members find other shards only by name.
// "shards-sS-M.localhost" is $SHARD_NETWORK.S.(M + 1), by default in 127.1. The pod "prod-s0-M" is $POD_NETWORK.(M + 1), and any other
// name is 127.0.0.1.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>

int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints, struct addrinfo **result) {
  __typeof__(getaddrinfo) *resolve = dlsym(RTLD_NEXT, "getaddrinfo");
  char address[32] = "127.0.0.1";
  unsigned shard, ordinal;
  if (name && sscanf(name, "shards-s%2u-%1u.", &shard, &ordinal) == 2) {
    const char *network = getenv("SHARD_NETWORK");
    snprintf(address, sizeof address, "%s.%u.%u", network ? network : "127.1", shard, ordinal + 1);
  } else if (name && getenv("POD_NETWORK") && sscanf(name, "prod-s0-%1u.", &ordinal) == 1) {
    snprintf(address, sizeof address, "%s.%u", getenv("POD_NETWORK"), ordinal + 1);
  }
  return resolve(name ? address : name, service, hints, result);
}
