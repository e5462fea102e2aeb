// Preloaded to resolve every host name to 127.0.0.1, because members find other shards only by name.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>

int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints, struct addrinfo **result) {
  __typeof__(getaddrinfo) *resolve = dlsym(RTLD_NEXT, "getaddrinfo");
  return resolve(name ? "127.0.0.1" : name, service, hints, result);
}
