/* Preloaded into corosync in a User-Mode Linux guest, where system calls and page faults are slow. */
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
#include <x86intrin.h>

enum { CLOCKS = 8, CYCLES = 500000 };

static __thread struct {
	unsigned long long cycle;
	struct timespec time;
} last[CLOCKS];

/* 70 % of corosync's calls read a clock. This repeats the last reading for about 0.2 ms; its timers count milliseconds. */
int clock_gettime(clockid_t clock, struct timespec *time) {
	if (clock < 0 || clock >= CLOCKS) return syscall(SYS_clock_gettime, clock, time);
	if (__rdtsc() - last[clock].cycle > CYCLES) {
		if (syscall(SYS_clock_gettime, clock, &last[clock].time) < 0) return -1;
		last[clock].cycle = __rdtsc();
	}
	*time = last[clock].time;
	return 0;
}

/* Locking touches every page that corosync has mapped. The guests have no swap. */
int mlockall(int flags) {
	(void)flags;
	return 0;
}
