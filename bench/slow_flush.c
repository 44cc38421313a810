// Preload this library to add a delay to each flush, and to each write on a file with O_DSYNC. delays.py builds it.
// FLUSH_US_FILE names a file with the microseconds as a native long, which may change while the program runs.
// It misses calls that bypass libc, so check that a single write waits. DISK_MODE says how the threads of a process share the disk:
//   overlapping   their delays overlap, as on a cloud disk below its limits. This is the default.
//   serial        each delay begins after the previous one.
//   3000-ops      the delays overlap, but at most 3,000 operations begin in a second. A flush is one operation, whatever it
//                 writes back. A write has one for each 256 KiB, as on Amazon's gp3.
// msync has no delay: Apache Kafka follows each with an fsync of the same index, which would count twice.
#define _GNU_SOURCE
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static const long no_delay;
static const volatile long *delay_us = &no_delay;
static bool is_serial;
// 0 if the number of operations has no limit.
static long operation_ns;
static constexpr size_t OPERATION_BYTES = 256 << 10;

static pthread_mutex_t disk_lock = PTHREAD_MUTEX_INITIALIZER;
static long long disk_free_at_ns;

[[gnu::constructor]] static void map_delay() {
    const char *path = getenv("FLUSH_US_FILE");
    int fd = path ? open(path, O_RDONLY) : -1;
    void *mapped = mmap(nullptr, sizeof(long), PROT_READ, MAP_SHARED, fd, 0);
    if (mapped == MAP_FAILED) {
        perror("slow_flush: FLUSH_US_FILE");
        exit(1);
    }
    delay_us = mapped;
    close(fd);

    const char *mode = getenv("DISK_MODE");
    is_serial = mode && !strcmp(mode, "serial");
    operation_ns = mode && !strcmp(mode, "3000-ops") ? 1'000'000'000 / 3000 : 0;
}

// Reserves the disk for this long, behind all earlier reservations. Returns the time until the turn.
static long long reserve_disk(long long busy_ns) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    long long now_ns = now.tv_sec * 1'000'000'000LL + now.tv_nsec;

    pthread_mutex_lock(&disk_lock);
    long long turn_ns = disk_free_at_ns > now_ns ? disk_free_at_ns : now_ns;
    disk_free_at_ns = turn_ns + busy_ns;
    pthread_mutex_unlock(&disk_lock);
    return turn_ns - now_ns;
}

static void delay(long operations) {
    long long wait_ns = *delay_us * 1000LL;
    long long busy_ns = is_serial ? wait_ns : operations * operation_ns;
    if (busy_ns) wait_ns += reserve_disk(busy_ns);
    if (wait_ns) usleep(wait_ns / 1000);
}

int fsync(int fd) {
    delay(1);
    return syscall(SYS_fsync, fd);
}

int fdatasync(int fd) {
    delay(1);
    return syscall(SYS_fdatasync, fd);
}

ssize_t pwrite64(int fd, const void *bytes, size_t count, off64_t at) {
    bool is_slow = *delay_us || operation_ns;
    if (is_slow && (fcntl(fd, F_GETFL) & O_DSYNC)) delay((count + OPERATION_BYTES - 1) / OPERATION_BYTES);
    return syscall(SYS_pwrite64, fd, bytes, count, at);
}

ssize_t pwrite(int fd, const void *bytes, size_t count, off_t at) { return pwrite64(fd, bytes, count, at); }
