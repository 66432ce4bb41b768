/*
 * OCFS2 loses direct writes to a growing file, without any failure. docs/internals/ocfs2-faults.md has the cause.
 *
 *     mkfs.ocfs2 -M local -b 4096 -C 128K DEVICE && mount DEVICE /mnt
 *     gcc -pthread -o append_dio append_dio.c && ./append_dio /mnt/file [quiet]
 *
 * Of every 64 KiB it writes the second half, which extends the file, and then the first. Meanwhile a thread calls
 * fdatasync, unless "quiet" is given. The exit code is 1 if a write is not on the disk afterwards.
 */
#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { HALF = 32 << 10, WRITES = 1000 };

static int fd;
static atomic_bool done;
static _Alignas(4096) char wanted[HALF], found[HALF];

static void *keep_syncing(void *unused)
{
	while (!done) {
		if (fdatasync(fd))
			err(2, "fdatasync");
		usleep(100);
	}
	return unused;
}

static char *content(int half)
{
	return memset(wanted, half % 255 + 1, HALF);
}

int main(int argc, char **argv)
{
	pthread_t syncer;
	int lost[2] = { 0, 0 };

	if (argc < 2)
		errx(2, "usage: append_dio NEW-FILE [quiet]");
	fd = open(argv[1], O_RDWR | O_CREAT | O_EXCL | O_DIRECT, 0600);
	if (fd < 0)
		err(2, "%s", argv[1]);
	done = argc > 2;
	if (pthread_create(&syncer, NULL, keep_syncing, NULL))
		errx(2, "cannot start a thread");

	for (int step = 0; step < WRITES; step++) {
		int half = step ^ 1;

		if (pwrite(fd, content(half), HALF, (off_t)half * HALF) != HALF)
			err(2, "pwrite");
	}
	done = 1;
	pthread_join(syncer, NULL);
	if (fsync(fd))
		err(2, "fsync");

	for (int half = 0; half < WRITES; half++) {
		if (pread(fd, found, HALF, (off_t)half * HALF) != HALF)
			err(2, "pread");
		lost[half % 2] += memcmp(found, content(half), HALF) != 0;
	}
	printf("lost: %d of %d writes into a gap, %d that extended the file\n", lost[0], WRITES / 2, lost[1]);
	return lost[0] || lost[1];
}
