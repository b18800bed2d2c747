// The measurement of tracer.sh: tracer SPEED [HOST PORT]
//
// Prints the nanoseconds of one clock reading and of one call with a timeout. SPEED is the rate of its clock, by
// which it divides. With an address it is a node: it listens, and first waits for the fault.
#include <arpa/inet.h>
#include <linux/futex.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static double now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * 1e9 + time.tv_nsec;
}

// The futex has another value, so the call returns at once.
static double wait_once(void) {
    return syscall(SYS_futex, &(int){0}, FUTEX_WAIT_PRIVATE, 1, &(struct timespec){1, 0});
}

static int compare(const void *one, const void *other) { return *(double *)one < *(double *)other ? -1 : 1; }

// Returns the median of nine rounds.
static double cost(double (*step)(void), int steps) {
    double rounds[9];
    for (int round = 0; round < 9; round++) {
        double began = now();
        for (int i = 0; i < steps; i++) step();
        rounds[round] = (now() - began) / steps;
    }
    qsort(rounds, 9, sizeof *rounds, compare);
    return rounds[4];
}

int main(int argc, char **argv) {
    if (argc == 4) {
        struct sockaddr_in address = {AF_INET, htons(atoi(argv[3])), {inet_addr(argv[2])}};
        int server = socket(AF_INET, SOCK_STREAM, 0);
        if (bind(server, (void *)&address, sizeof address) || listen(server, 999)) return 1;
        sleep(4);
    }

    double speed = atof(argv[1]);
    double reading = cost(now, 1000000);
    dprintf(1, "%.1f %.0f\n", reading / speed, cost(wait_once, 5000) / speed);
    if (argc == 4) pause();
}
