// Preloaded into a node by its test: a system clock that is wrong, a disk that syncs slowly or is nearly full, and a suspend.
//
// All read their numbers from the file that NEMESIS_FAULTS names: four integers of eight bytes, which the test may change at any time.

#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

struct faults {
  int64_t clock_ahead_s;
  int64_t sync_lasts_ms;
  int64_t suspended_ms;
  int64_t max_checkpoint_bytes;
};

static const struct faults none;
static const volatile struct faults *faults = &none;

__attribute__((constructor)) static void open_faults(void) {
  const char *path = getenv("NEMESIS_FAULTS");
  int file = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
  if (file < 0)
    return;
  void *shared = mmap(NULL, sizeof none, PROT_READ, MAP_SHARED, file, 0);
  if (shared != MAP_FAILED)
    faults = shared;
  close(file);
}

int clock_gettime(clockid_t clock, struct timespec *now) {
  int status = (int)syscall(SYS_clock_gettime, clock, now);
  if (status == 0 && clock == CLOCK_REALTIME)
    now->tv_sec += faults->clock_ahead_s;
  if (status == 0 && clock == CLOCK_MONOTONIC) {
    int64_t ns = (int64_t)now->tv_sec * 1000000000 + now->tv_nsec - faults->suspended_ms * 1000000;
    *now = (struct timespec){ns / 1000000000, ns % 1000000000};
  }
  return status;
}

static void be_slow(void) {
  int64_t ms = faults->sync_lasts_ms;
  struct timespec pause = {ms / 1000, ms % 1000 * 1000000};
  if (ms > 0)
    nanosleep(&pause, NULL);
}

int fdatasync(int file) {
  be_slow();
  return (int)syscall(SYS_fdatasync, file);
}

int fsync(int file) {
  be_slow();
  return (int)syscall(SYS_fsync, file);
}

static int is_checkpoint(int file) {
  char link[32], path[4096] = {0};
  snprintf(link, sizeof link, "/proc/self/fd/%d", file);
  return readlink(link, path, sizeof path - 1) > 0 && strstr(path, ".ckp");
}

ssize_t pwrite64(int file, const void *bytes, size_t length, off64_t offset) {
  int64_t limit = faults->max_checkpoint_bytes;
  if (limit > 0 && offset + (int64_t)length > limit && is_checkpoint(file)) {
    errno = ENOSPC;
    return -1;
  }
  return syscall(SYS_pwrite64, file, bytes, length, offset);
}
