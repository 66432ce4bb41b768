/* One write of durability.py:  durable_write FILE OFFSET TEXT HOW PROMISE
 *
 * It writes a block that holds TEXT and then zeroes, and prints a line once the kernel has promised that the block is
 * durable. The file stays open until the end of the input, so that closing it cannot help.
 */
#define _GNU_SOURCE
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/aio_abi.h>
#include <linux/io_uring.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#define BLOCK 4096
#define REQUIRE(condition) ((condition) ? (void)0 : err(1, "%s", #condition))
#define PROMISE(name) (!strcmp(argv[5], name))

static char block[BLOCK] __attribute__((aligned(BLOCK)));

static char *map(int file, off_t at)
{
	char *memory = mmap(NULL, BLOCK, PROT_READ | PROT_WRITE, MAP_SHARED, file, at);
	REQUIRE(memory != MAP_FAILED);
	return memory;
}

/* Runs one request on a new ring, and returns its result. */
static int uring(struct io_uring_sqe request)
{
	struct io_uring_params layout = {0};
	int ring = syscall(SYS_io_uring_setup, 1, &layout);
	REQUIRE(ring >= 0);
	char *queues = map(ring, IORING_OFF_SQ_RING);
	memcpy(map(ring, IORING_OFF_SQES), &request, sizeof request);
	*(unsigned *)(queues + layout.sq_off.tail) = 1;
	REQUIRE(syscall(SYS_io_uring_enter, ring, 1, 1, IORING_ENTER_GETEVENTS, NULL, 0) == 1);
	REQUIRE(*(unsigned *)(queues + layout.cq_off.tail) == 1);
	int result = ((struct io_uring_cqe *)(queues + layout.cq_off.cqes))->res;
	errno = -result;
	return result;
}

/* Runs one write with Linux's older interface for asynchronous I/O, and returns its result. */
static long aio(int file, off_t at)
{
	struct iocb put = {
		.aio_lio_opcode = IOCB_CMD_PWRITE, .aio_fildes = file, .aio_offset = at, .aio_buf = (size_t)block, .aio_nbytes = BLOCK
	}, *list = &put;
	struct io_event done;
	aio_context_t context = 0;
	REQUIRE(syscall(SYS_io_setup, 1, &context) == 0);
	REQUIRE(syscall(SYS_io_submit, context, 1, &list) == 1);
	REQUIRE(syscall(SYS_io_getevents, context, 1, 1, &done, NULL) == 1);
	return done.res;
}

int main(int argc, char **argv)
{
	REQUIRE(argc == 6);
	const char *how = argv[4];
	off_t at = atol(argv[2]);
	int mode = PROMISE("O_SYNC") ? O_SYNC : PROMISE("O_DSYNC") ? O_DSYNC : 0;
	int flags = PROMISE("RWF_DSYNC") ? RWF_DSYNC : 0;
	int file = open(argv[1], O_RDWR | mode | (strstr(how, "direct") ? O_DIRECT : 0));
	REQUIRE(file >= 0);
	strncpy(block, argv[3], BLOCK - 1);

	if (strstr(how, "io_uring")) {
		struct io_uring_sqe put = {
			.opcode = IORING_OP_WRITE, .fd = file, .off = at, .addr = (size_t)block, .len = BLOCK, .rw_flags = flags
		};
		struct io_uring_sqe flush = {
			.opcode = IORING_OP_FSYNC, .fd = file, .fsync_flags = PROMISE("fsync") ? 0 : IORING_FSYNC_DATASYNC
		};
		REQUIRE(uring(put) == BLOCK);
		if (PROMISE("fsync") || PROMISE("fdatasync"))
			REQUIRE(uring(flush) == 0);
	} else {
		struct iovec data = {block, BLOCK};
		if (strstr(how, "mmap"))
			memcpy(map(file, at), block, BLOCK);
		else if (strstr(how, "aio"))
			REQUIRE(aio(file, at) == BLOCK);
		else
			REQUIRE(pwritev2(file, &data, 1, at, flags) == BLOCK);
		if (PROMISE("fsync"))
			REQUIRE(fsync(file) == 0);
		if (PROMISE("fdatasync"))
			REQUIRE(fdatasync(file) == 0);
	}
	REQUIRE(write(STDOUT_FILENO, "\n", 1) == 1);
	return read(STDIN_FILENO, block, 1);
}
