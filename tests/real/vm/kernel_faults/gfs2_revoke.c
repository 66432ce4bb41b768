/*
 * Write to three files and punch holes into them, while other processes call fdatasync on them.
 * test_gfs2_revoke.py shows what a power loss then does to GFS2.
 *
 *     gfs2_revoke DIRECTORY
 *
 * It returns at once, and its children run until they are killed. They write only zeroes.
 */
#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

enum { BLOCK = 4096, BLOCKS = 1024, REST_MICROSECONDS = 1000 };

static int change(int fd)
{
	static const char zeroes[BLOCK];
	off_t at = random() % BLOCKS * BLOCK;

	if (random() % 2)
		return fallocate(fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, at, BLOCK);
	return pwrite(fd, zeroes, BLOCK, at) != BLOCK;
}

static void repeat(int (*step)(int), int fd)
{
	pid_t child = fork();

	if (child < 0)
		err(1, "fork");
	if (child)
		return;
	while (!step(fd))
		usleep(REST_MICROSECONDS);
	err(1, "a write or its flush");
}

int main(int count, char **words)
{
	if (count != 2 || chdir(words[1]))
		errx(2, "usage: gfs2_revoke DIRECTORY");
	for (char name[] = "old0"; name[3] < '3'; name[3]++) {
		int fd = open(name, O_RDWR | O_CREAT, 0600);

		if (fd < 0 || ftruncate(fd, BLOCKS * BLOCK))
			err(1, "%s", name);
		srandom(name[3]);
		repeat(change, fd);
		repeat(fdatasync, fd);
	}
}
