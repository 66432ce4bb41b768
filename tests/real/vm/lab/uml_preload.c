/* Preloaded into User-Mode Linux before 6.13, to work around two of its faults. */
#define _GNU_SOURCE
#include <cpuid.h>
#include <dlfcn.h>
#include <elf.h>
#include <signal.h>
#include <string.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#define PTRACE_SETREGSET 0x4205
#define IDLE_PASSES 1000

static long (*real_ptrace)(int, int, void *, void *);
static int (*real_timer_gettime)(timer_t, struct itimerspec *);
/* The kernel's stacks are too small for it. Only one thread traces. */
static char padded[1 << 16];
static size_t whole;

__attribute__((constructor)) static void prepare(void)
{
	unsigned int a, size, c, d;

	real_ptrace = dlsym(RTLD_NEXT, "ptrace");
	real_timer_gettime = dlvsym(RTLD_NEXT, "timer_gettime", "GLIBC_2.3.3");
	if (__get_cpuid_count(0xd, 0, &a, &size, &c, &d) && size <= sizeof(padded))
		whole = size;
}

/*
 * The kernel keeps 2,696 bytes of a process's extended registers, but the host refuses to set less than all of them.
 * With AMX that is 11,008 bytes, and nothing boots. No guest uses AMX, so the rest is filled with zeros.
 */
long ptrace(int request, int pid, void *address, void *data)
{
	struct iovec *given = data, all = {padded, whole};

	if (request != PTRACE_SETREGSET || address != (void *)NT_X86_XSTATE || given->iov_len >= whole)
		return real_ptrace(request, pid, address, data);
	memcpy(padded, given->iov_base, given->iov_len);
	return real_ptrace(request, pid, address, &all);
}

/*
 * Each tick arms the timer for the next. If one is lost, the guest stands still for good, and its idle loop keeps
 * finding the timer unarmed. An extra tick does no harm.
 */
int timer_gettime(timer_t timer, struct itimerspec *left)
{
	static unsigned int unarmed;
	int result = real_timer_gettime(timer, left);

	if (result || left->it_value.tv_sec || left->it_value.tv_nsec)
		unarmed = 0;
	else if (++unarmed % IDLE_PASSES == 0)
		kill(getpid(), SIGALRM);
	return result;
}
