#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <poll.h>
#include <sys/socket.h>

/* Preloaded into the server. If the peer is down, a proxy accepts the connection and then closes it.
 * Leader election must see that as a refused connection, which it retries; otherwise it starts a new
 * election. */
int connect(int socket, const struct sockaddr *address, socklen_t length) {
    int (*next)(int, const struct sockaddr *, socklen_t) = dlsym(RTLD_NEXT, "connect");
    int result = next(socket, address, length), error = errno;
    struct pollfd end = {.fd = socket};
    if (address->sa_family == AF_INET && (result == 0 || error == EINPROGRESS) && poll(&end, 1, 100) == 1) {
        result = -1;
        error = ECONNREFUSED;
    }
    errno = error;
    return result;
}
