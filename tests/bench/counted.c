/* Preloaded into each QEMU of a counted cluster (counted.py): one clock for guests that run with -icount.
 *
 * With -icount a guest's time advances by 1 ns for each instruction. While the guest is idle, QEMU advances it by the
 * host's CLOCK_MONOTONIC, so a guest that waits for another would still see how slow emulation is. This library
 * replaces that clock:
 *
 *   - An idle guest follows the guest that is furthest ahead.
 *   - Only when all are idle, and no packet or disk request is under way, does the host's time count: up to the next
 *     timer of any guest.
 *
 * It learns what QEMU does from the calls in which QEMU's threads sleep. Guests that compute at the same time are not
 * held in step, so a packet may arrive early or late by as much as one of them computes without a pause.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <err.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

#define SECOND 1000000000L
#define MAX_GUESTS 8
#define MAX_SLEEP 2000000L	/* of the main loop, since other guests move the clock without waking it */
#define MIN_SLEEP 100000L
#define MAX_HANDOFF (SECOND / 10) /* a signal that no worker has taken up by then was not meant for one */

struct guest {
	_Alignas(64) atomic_long present; /* counted.py clears this when the guest loses power */
	atomic_long computing;		  /* its processor is not halted */
	atomic_long wakeups;		  /* counts the reasons that its main loop was given to wake up */
	atomic_long asleep_at;		  /* that count when the main loop found nothing to do; -1 while it runs */
	atomic_long workers;		  /* threads that carry out a request to a disk or to the host's files */
	atomic_long handoff_until;	  /* the host's time until which a worker is expected to start */
	atomic_long next_timer;
};

static struct {
	struct guest guests[MAX_GUESTS];
	atomic_long now, host_time;
} *cluster;

static struct guest *self;
static atomic_long own_time, own_instructions;
static pthread_t main_loop;
static pthread_cond_t *_Atomic halt;

static int64_t (*instructions)(void);
static __typeof__(clock_gettime) *libc_clock_gettime;
static __typeof__(ppoll) *libc_ppoll;
static __typeof__(pthread_cond_wait) *libc_wait;
static __typeof__(pthread_cond_timedwait) *libc_timedwait;
static __typeof__(pthread_cond_signal) *libc_signal, *libc_broadcast;
static ssize_t (*libc_sendto)(int, const void *, size_t, int, const void *, unsigned);

static long nanoseconds(const struct timespec *time)
{
	return time->tv_sec * SECOND + time->tv_nsec;
}

static struct timespec timespec(long time)
{
	return (struct timespec){ time / SECOND, time % SECOND };
}

static long host_time(void)
{
	struct timespec time;

	libc_clock_gettime(CLOCK_MONOTONIC, &time);
	return nanoseconds(&time);
}

/* Returns by how much the value has grown. */
static long raise_to(atomic_long *value, long least)
{
	long old = *value;

	while (old < least && !atomic_compare_exchange_weak(value, &old, least))
		;
	return old < least ? least - old : 0;
}

/* Call this before the state of a guest changes: the time since the last call is judged by the present state. */
static void pass_idle_time(void)
{
	long host = host_time(), until = cluster->now + raise_to(&cluster->host_time, host);

	for (struct guest *it = cluster->guests; it < cluster->guests + MAX_GUESTS; it++) {
		if (!it->present)
			continue;
		if (it->computing || it->asleep_at != it->wakeups || it->workers || it->handoff_until > host)
			return;
		if (it->next_timer < until)
			until = it->next_timer;
	}
	raise_to(&cluster->now, until);
}

/* Returns whether the guest has computed since the last call. */
static bool count_instructions(void)
{
	long executed = raise_to(&own_instructions, instructions());

	raise_to(&cluster->now, own_time += executed);
	return executed;
}

__attribute__((constructor)) static void join_cluster(void)
{
	const char *path = getenv("COUNTED_CLOCK");

	libc_clock_gettime = dlsym(RTLD_NEXT, "clock_gettime");
	libc_ppoll = dlsym(RTLD_NEXT, "ppoll");
	libc_sendto = dlsym(RTLD_NEXT, "sendto");
	libc_wait = dlvsym(RTLD_NEXT, "pthread_cond_wait", "GLIBC_2.3.2");
	libc_timedwait = dlvsym(RTLD_NEXT, "pthread_cond_timedwait", "GLIBC_2.3.2");
	libc_signal = dlvsym(RTLD_NEXT, "pthread_cond_signal", "GLIBC_2.3.2");
	libc_broadcast = dlvsym(RTLD_NEXT, "pthread_cond_broadcast", "GLIBC_2.3.2");
	if (!(instructions = dlsym(RTLD_DEFAULT, "icount_get_raw")))
		errx(1, "this program does not export QEMU's icount_get_raw");
	unsetenv("LD_PRELOAD"); /* QEMU starts a shell to save or load a guest */
	cluster = mmap(NULL, sizeof *cluster, PROT_READ | PROT_WRITE, MAP_SHARED, open(path, O_RDWR | O_CLOEXEC), 0);
	if (cluster == MAP_FAILED)
		err(1, "%s", path);
	main_loop = pthread_self();
	raise_to(&cluster->host_time, host_time());
	raise_to(&cluster->now, SECOND);
	own_time = cluster->now;
	self = &cluster->guests[atoi(getenv("COUNTED_GUEST"))];
	*self = (struct guest){ .present = true, .asleep_at = -1 };
}

int clock_gettime(clockid_t clock, struct timespec *time)
{
	if (!self) /* another library's constructor */
		return ((__typeof__(clock_gettime) *)dlsym(RTLD_NEXT, "clock_gettime"))(clock, time);
	if (clock != CLOCK_MONOTONIC)
		return libc_clock_gettime(clock, time);
	*time = timespec(own_time);
	return 0;
}

/* The main loop sleeps. */
int ppoll(struct pollfd *fds, nfds_t count, const struct timespec *timeout, const sigset_t *mask)
{
	static long halted_at = -1;
	long wakeups = self->wakeups, timer, sleep;
	struct timespec limit = { 0 };
	int ready;

	if (!pthread_equal(pthread_self(), main_loop))
		return libc_ppoll(fds, count, timeout, mask);
	count_instructions();
	timer = own_time + (timeout ? nanoseconds(timeout) : SECOND);
	ready = libc_ppoll(fds, count, &limit, mask);
	if (!ready && timer > (self->computing ? own_time : cluster->now)) {
		pass_idle_time();
		self->next_timer = timer;
		self->asleep_at = wakeups;
		sleep = timer - cluster->now;
		limit = timespec(sleep < MIN_SLEEP ? MIN_SLEEP : sleep > MAX_SLEEP ? MAX_SLEEP : sleep);
		ready = libc_ppoll(fds, count, &limit, mask);
		pass_idle_time();
		self->asleep_at = -1;
	}
	count_instructions();
	/* QEMU begins to add idle time after the first poll that finds the processor halted. A jump before that is lost. */
	if (halted_at == own_instructions && !self->computing)
		raise_to(&own_time, cluster->now);
	halted_at = self->computing ? -1 : own_instructions;
	return ready;
}

/* The processor halts. No other thread but the main loop waits without a timeout. */
int pthread_cond_wait(pthread_cond_t *condition, pthread_mutex_t *mutex)
{
	int result;

	if (pthread_equal(pthread_self(), main_loop))
		return libc_wait(condition, mutex);
	halt = condition;
	if (count_instructions())
		self->wakeups++;
	self->computing = false;
	result = libc_wait(condition, mutex);
	self->computing = true;
	return result;
}

/* The processor is woken. */
int pthread_cond_broadcast(pthread_cond_t *condition)
{
	if (condition == halt)
		self->computing = true;
	return libc_broadcast(condition);
}

/* A worker is given a request. */
int pthread_cond_signal(pthread_cond_t *condition)
{
	self->handoff_until = host_time() + MAX_HANDOFF;
	return libc_signal(condition);
}

/* A worker has none left. Its deadline is in our time, and the kernel needs it in the host's. */
int pthread_cond_timedwait(pthread_cond_t *condition, pthread_mutex_t *mutex, const struct timespec *deadline)
{
	static __thread bool working;
	struct timespec limit = timespec(nanoseconds(deadline) - own_time + host_time());
	int result;

	self->wakeups++;
	self->workers -= working;
	self->handoff_until = 0;
	result = libc_timedwait(condition, mutex, &limit);
	self->workers += working = !result;
	return result;
}

/* The guest sends a packet, which all receive. */
ssize_t sendto(int fd, const void *data, size_t size, int flags, const void *address, unsigned length)
{
	ssize_t sent;

	if (pthread_equal(pthread_self(), main_loop))
		count_instructions();
	sent = libc_sendto(fd, data, size, flags, address, length);
	for (int guest = 0; guest < MAX_GUESTS; guest++)
		cluster->guests[guest].wakeups++;
	return sent;
}
