// A server for stalls.rs that only listens: racy_server HOST PORT
//
// One thread begins a new term when it notices a pause. Another reads the term, and then acts in it. The server
// aborts if the term has changed in between.
#include <arpa/inet.h>
#include <pthread.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

static _Atomic int term;

void prepare(void) {}
void finish(void) {}
void never_called(void) {}

void act_in(int checked) {
    if (term != checked) abort();
}

static void *keep_acting(void *unused) {
    for (;; usleep(10000)) {
        prepare();
        act_in(term);
        finish();
    }
    return unused;
}

int main(int argc, char **argv) {
    struct sockaddr_in address = {AF_INET, htons(atoi(argv[2])), {inet_addr(argv[1])}};
    int server = socket(AF_INET, SOCK_STREAM, 0);
    setsockopt(server, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int));
    if (argc != 3 || bind(server, (void *)&address, sizeof address) || listen(server, 999)) return 1;
    pthread_create(&(pthread_t){0}, 0, keep_acting, 0);

    struct timespec before, now;
    for (clock_gettime(CLOCK_MONOTONIC, &before);; before = now) {
        usleep(10000);
        clock_gettime(CLOCK_MONOTONIC, &now);
        term += (now.tv_sec - before.tv_sec) * 1000 + (now.tv_nsec - before.tv_nsec) / 1000000 > 800;
    }
}
