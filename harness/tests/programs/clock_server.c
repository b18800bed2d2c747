// A server for clocks.rs that only listens: clock_server HOST PORT MODE
//
//   idle      never asks for the time
//   no-main   the same, and its first thread exits
//   children  asks for it only in processes that exit at once
//   read      prints how far its wall clock is ahead of the real time, in seconds, by each way to read it
//   uptime    prints the seconds since its start, by sysinfo(2) and by times(2)
//   MILLIS    waits for that long again and again, in one thread for each way to wait, and prints each end
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysinfo.h>
#include <sys/time.h>
#include <sys/timerfd.h>
#include <sys/times.h>
#include <sys/timex.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

static long millis;

static struct timespec length(void) { return (struct timespec){millis / 1000, millis % 1000 * 1000000}; }

static struct timespec deadline(clockid_t clock) {
    struct timespec now;
    clock_gettime(clock, &now);
    long nanos = now.tv_nsec + length().tv_nsec;
    return (struct timespec){now.tv_sec + length().tv_sec + nanos / 1000000000, nanos % 1000000000};
}

static void by_nanosleep(void) {
    struct timespec left = length();
    while (syscall(SYS_nanosleep, &left, &left) && errno == EINTR) {}
}

static void by_boot_time(void) {
    struct timespec end = deadline(CLOCK_BOOTTIME);
    clock_nanosleep(CLOCK_BOOTTIME, TIMER_ABSTIME, &end, 0);
}

static void by_condition(clockid_t clock) {
    pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
    pthread_cond_t condition = PTHREAD_COND_INITIALIZER;
    struct timespec end = deadline(clock);
    pthread_mutex_lock(&mutex);
    pthread_cond_clockwait(&condition, &mutex, clock, &end);
}

static void by_steady_futex(void) { by_condition(CLOCK_MONOTONIC); }
static void by_wall_futex(void) { by_condition(CLOCK_REALTIME); }

// It relies on the registers of the arguments being preserved.
static void by_poll(void) {
    long result = SYS_poll, files = 0, count = 0, timeout = millis;
    asm volatile("syscall" : "+a"(result), "+D"(files), "+S"(count), "+d"(timeout) : : "rcx", "r11", "memory");
    if (files || count || timeout != millis) abort();
}

static void by_epoll(void) {
    int epoll = epoll_create(1);
    epoll_wait(epoll, &(struct epoll_event){0}, 1, millis);
    close(epoll);
}

// Linux returns the remaining time in place of the timeout.
static void by_select(void) {
    struct timeval left = {millis / 1000, millis % 1000 * 1000};
    while (left.tv_sec || left.tv_usec) syscall(SYS_select, 0, 0, 0, 0, &left);
}

static void by_timer(void) {
    int timer = timerfd_create(CLOCK_MONOTONIC, 0);
    timerfd_settime(timer, TFD_TIMER_ABSTIME, &(struct itimerspec){.it_value = deadline(CLOCK_MONOTONIC)}, 0);
    if (read(timer, &(long){0}, 8) != 8) abort();
    close(timer);
}

static void by_fork(void) {
    int ends[2];
    if (pipe2(ends, 0)) abort();
    if (!fork()) by_nanosleep(), _exit(0);
    close(ends[1]);
    if (read(ends[0], &(char){0}, 1)) abort();
    close(ends[0]);
}

static struct way { const char *name; void (*wait)(void); pthread_t thread; } ways[] = {
    {"nanosleep", by_nanosleep}, {"boot-time", by_boot_time}, {"steady-futex", by_steady_futex},
    {"wall-futex", by_wall_futex}, {"poll", by_poll}, {"epoll", by_epoll}, {"select", by_select},
    {"timer", by_timer}, {"fork", by_fork},
};

static void *keep_waiting(void *argument) {
    for (struct way *way = argument;;) {
        struct timespec end = deadline(CLOCK_MONOTONIC), now;
        way->wait();
        clock_gettime(CLOCK_MONOTONIC, &now);
        long late = (now.tv_sec - end.tv_sec) * 1000 + (now.tv_nsec - end.tv_nsec) / 1000000;
        dprintf(1, "%s %s\n", way->name, late < -1 ? "early" : "ended");
    }
    return 0;
}

// No signal with a handler comes, so nothing may end this wait. The earlier one with a timeout has ended.
static void *wait_for_ever(void *unused) {
    poll(&(struct pollfd){1, POLLOUT, 0}, 1, 600000);
    epoll_wait(epoll_create(1), &(struct epoll_event){0}, 1, -1);
    abort();
    return unused;
}

static void ignore(int signal) { (void)signal; }

// The first thread gets a signal with a handler. All get one that is ignored, which only a tracer notices.
static void wait_under_signals(void) {
    int count = sizeof ways / sizeof *ways;
    signal(SIGUSR1, ignore);
    signal(SIGCHLD, SIG_IGN);
    for (int i = 0; i < count; i++) pthread_create(&ways[i].thread, 0, keep_waiting, &ways[i]);
    pthread_t untimed;
    pthread_create(&untimed, 0, wait_for_ever, 0);

    for (;; usleep(millis * 1000 / 3)) {
        pthread_kill(ways[0].thread, SIGUSR1);
        pthread_kill(untimed, SIGURG);
        for (int i = 0; i < count; i++) pthread_kill(ways[i].thread, SIGURG);
    }
}

// The times of files are real.
static void read_clocks(void) {
    for (;; usleep(20000)) {
        struct stat log;
        futimens(1, 0);
        fstat(1, &log);

        struct timespec fast, raw;
        struct timeval day;
        clock_gettime(CLOCK_REALTIME, &fast);
        syscall(SYS_clock_gettime, CLOCK_REALTIME, &raw);
        gettimeofday(&day, 0);
        struct timex ntp = {0};
        adjtimex(&ntp);
        long real = log.st_mtime;
        dprintf(1, "%ld %ld %ld %ld %ld\n", fast.tv_sec - real, raw.tv_sec - real, day.tv_sec - real,
                ntp.time.tv_sec - real, time(0) - real);
    }
}

static void read_uptime(void) {
    struct sysinfo first, now;
    sysinfo(&first);
    for (clock_t ticks = times(0);; usleep(20000)) {
        sysinfo(&now);
        dprintf(1, "%ld %ld\n", now.uptime - first.uptime, (times(0) - ticks) / 100);
    }
}

static void read_in_children(void) {
    // This timer sends a signal, and so keeps the real time.
    signal(SIGALRM, ignore);
    setitimer(ITIMER_REAL, &(struct itimerval){{0, 20000}, {0, 20000}}, 0);
    for (;; wait(0), pause()) {
        if (!fork()) _exit(!time(0));
    }
}

int main(int argc, char **argv) {
    struct sockaddr_in address = {AF_INET, htons(atoi(argv[2])), {inet_addr(argv[1])}};
    int server = socket(AF_INET, SOCK_STREAM, 0);
    setsockopt(server, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int));
    if (argc != 4 || bind(server, (void *)&address, sizeof address) || listen(server, 999)) return 1;

    if (!strcmp(argv[3], "read")) read_clocks();
    if (!strcmp(argv[3], "uptime")) read_uptime();
    if (!strcmp(argv[3], "children")) read_in_children();
    if (!strcmp(argv[3], "no-main")) pthread_create(&(pthread_t){0}, 0, wait_for_ever, 0), pthread_exit(0);
    if ((millis = atol(argv[3]))) wait_under_signals();
    pause();
}
