/*
 * Preloaded into User-Mode Linux before 6.13, so that it boots on processors with AMX.
 *
 * It keeps 2,696 bytes of a process's extended registers, but the host's kernel refuses to set any less than all of
 * them, which are 11,008 bytes there. The rest belongs to AMX, which no guest uses, so it is filled with zeros.
 */
#define _GNU_SOURCE
#include <cpuid.h>
#include <dlfcn.h>
#include <elf.h>
#include <string.h>
#include <sys/uio.h>

#define PTRACE_SETREGSET 0x4205

static long (*real_ptrace)(int, int, void *, void *);
/* The kernel's stacks are too small for it. Only one thread traces. */
static char padded[1 << 16];
static size_t whole;

__attribute__((constructor)) static void prepare(void)
{
	unsigned int a, size, c, d;

	real_ptrace = dlsym(RTLD_NEXT, "ptrace");
	if (__get_cpuid_count(0xd, 0, &a, &size, &c, &d) && size <= sizeof(padded))
		whole = size;
}

long ptrace(int request, int pid, void *address, void *data)
{
	struct iovec *given = data, all = {padded, whole};

	if (request != PTRACE_SETREGSET || address != (void *)NT_X86_XSTATE || given->iov_len >= whole)
		return real_ptrace(request, pid, address, data);
	memcpy(padded, given->iov_base, given->iov_len);
	return real_ptrace(request, pid, address, &all);
}
