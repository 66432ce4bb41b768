/* Frees and replaces blocks of a file while writeback runs, and prints how many are wrong after fsync.
 *
 * gfs2_rewrite discard FILES: punches holes and fills them again, as a guest does.
 * gfs2_rewrite upload FILES: only appends, while pages of its buffer are unmapped. That makes GFS2's writes short.
 * It stops at the first file with a wrong block.
 */
#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#define REQUIRE(condition) ((condition) ? (void)0 : err(2, "%s", #condition))
enum { BLOCK = 4096, PIECE = 128, TAIL = 16, BLOCKS = 16 * PIECE };

static char *buffer;
static long expected[BLOCKS], serial;
static _Atomic int file;

static void write_blocks(int first, int count)
{
	for (int number = 0; number < count; number++)
		*(long *)(buffer + number * BLOCK) = expected[first + number] = ++serial;
	REQUIRE(pwrite(file, buffer, count * BLOCK, first * BLOCK) == count * BLOCK);
}

/* As a shortage of memory does. The buffer is shared, so it keeps its contents. */
static void *keep_unmapping(void *unused)
{
	while (!madvise(buffer + (PIECE - 8) * BLOCK, 8 * BLOCK, MADV_DONTNEED))
		usleep(1500);
	err(2, "madvise");
}

static void *keep_writing_back(void *unused)
{
	while (!usleep(500))
		sync_file_range(file, 0, 0, SYNC_FILE_RANGE_WRITE);
	err(2, "usleep");
}

/* It interrupts the writer, as it would on a second processor. */
static void start(void *(*function)(void *))
{
	pthread_t thread;

	REQUIRE(!pthread_create(&thread, NULL, function, NULL));
	REQUIRE(!pthread_setschedparam(thread, SCHED_FIFO, &(struct sched_param){ 1 }));
}

static void discard_and_refill(void)
{
	for (int first = 0; first < BLOCKS; first += PIECE) {
		int tail = first + PIECE - TAIL;

		write_blocks(first, PIECE - TAIL);
		usleep(serial % 7 * 200);
		REQUIRE(!fallocate(file, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, tail * BLOCK, TAIL * BLOCK));
		write_blocks(tail, TAIL);
	}
}

static int count_wrong_blocks(void)
{
	int wrong = 0;
	long found;

	REQUIRE(!fsync(file) && !posix_fadvise(file, 0, 0, POSIX_FADV_DONTNEED));
	for (int number = 0; number < BLOCKS; number++) {
		REQUIRE(pread(file, &found, sizeof(found), number * BLOCK) == sizeof(found));
		wrong += found != expected[number];
	}
	return wrong;
}

int main(int argc, char **argv)
{
	REQUIRE(argc == 3);
	int discards = !strcmp(argv[1], "discard"), wrong = 0;

	buffer = mmap(NULL, PIECE * BLOCK, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	start(keep_writing_back);
	if (!discards)
		start(keep_unmapping);
	for (int left = atoi(argv[2]); left && !wrong; left--) {
		REQUIRE((file = open("file", O_RDWR | O_CREAT | O_EXCL, 0600)) >= 0);
		for (int first = 0; first < BLOCKS; first += PIECE)
			write_blocks(first, PIECE);
		if (discards)
			discard_and_refill();
		wrong = count_wrong_blocks();
		REQUIRE(!close(file) && !unlink("file"));
	}
	printf("%d\n", wrong);
	return 0;
}
