// For LD_PRELOAD: the name kms.test has the addresses in FIRST_ADDRESS and SECOND_ADDRESS, in this order.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>
#include <stdlib.h>
#include <string.h>

int getaddrinfo(const char *name, const char *port, const struct addrinfo *hints, struct addrinfo **found) {
    __typeof__(&getaddrinfo) real = dlsym(RTLD_NEXT, "getaddrinfo");
    if (!name || strcmp(name, "kms.test") != 0) return real(name, port, hints, found);
    int error = real(getenv("FIRST_ADDRESS"), port, hints, found);
    if (error) return error;
    while (*found) found = &(*found)->ai_next;
    return real(getenv("SECOND_ADDRESS"), port, hints, found);
}
