/* A process that uses POSIX locks, for guests: there it starts a hundred times as fast as Python.
 *
 *   locker obey FILE              a line of output for each line "KIND START LENGTH" of its input:
 *                                 r w u F_SETLK; R W F_SETLKW; g F_GETLK; m a map of bytes by F_GETLK;
 *                                 c closes another descriptor of the file; x exits. SIGUSR1 has a handler.
 *   locker pairs FILE SECONDS     lock and unlock; prints pairs and seconds
 *   locker count FILE SECONDS     the same, and adds 1 to a number in the file meanwhile
 *   locker chase FILE SECONDS     locks the next of three bytes, unlocks the last: of two, none gets ahead
 *   locker bytes FILE COUNT       holds so many separate locks; prints them and seconds
 *   locker files FILE COUNT       holds one on each of so many files
 *
 * With a fourth argument it makes the file of that name, and begins when somebody has removed it.
 */
#define _GNU_SOURCE
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

static struct flock lock;

static double now(void)
{
	struct timespec time;

	clock_gettime(CLOCK_MONOTONIC, &time);
	return time.tv_sec + time.tv_nsec / 1e9;
}

static int opened(const char *path)
{
	int fd = open(path, O_RDWR | O_CREAT, 0644);

	if (fd < 0)
		err(1, "%s", path);
	return fd;
}

static int call(int fd, char kind, long start, long length)
{
	short type = kind == 'u' ? F_UNLCK : strchr("rR", kind) ? F_RDLCK : F_WRLCK;

	lock = (struct flock){ .l_type = type, .l_start = start, .l_len = length };
	return fcntl(fd, kind == 'g' ? F_GETLK : strchr("RW", kind) ? F_SETLKW : F_SETLK, &lock);
}

static void must(int fd, char kind, long byte)
{
	if (call(fd, kind, byte, 1))
		err(1, "%c %ld", kind, byte);
}

static void noticed(int signal) {}

static void obey(int fd, const char *path)
{
	long start, length;
	char kind;

	sigaction(SIGUSR1, &(struct sigaction){ .sa_handler = noticed }, NULL);
	setlinebuf(stdout);
	printf("%d\n", getpid());
	while (scanf(" %c %ld %ld", &kind, &start, &length) == 3 && kind != 'x') {
		if (kind == 'm') {
			while (length--) {
				must(fd, 'g', start++);
				putchar("rw."[lock.l_type]);
			}
			puts("");
		} else if (kind == 'c' ? close(opened(path)) : call(fd, kind, start, length)) {
			puts(strerrorname_np(errno));
		} else if (kind == 'g' && lock.l_type != F_UNLCK) {
			printf("%c %ld %ld %d\n", "rw"[lock.l_type], lock.l_start, lock.l_len, lock.l_pid);
		} else {
			puts("ok");
		}
	}
}

int main(int argc, char **argv)
{
#define IS(mode) (!strcmp(argv[1], mode))
	int fd = opened(argv[2]), files = IS("files"), bytes = IS("bytes"), chase = IS("chase"), count = IS("count");
	double amount = argc > 3 ? atof(argv[3]) : 0, began;
	long done, number = 0;
	char path[4096];

	if (IS("obey")) {
		obey(fd, argv[2]);
		return 0;
	}
	for (done = 1; files && done < amount; done++) {
		snprintf(path, sizeof path, "%s.%ld", argv[2], done);
		if (opened(path) != fd + done)
			errx(1, "descriptors are not in a row");
	}
	if (argc > 4)
		for (close(creat(argv[4], 0644)); !access(argv[4], F_OK);)
			usleep(10000);
	began = now();
	if (chase)
		must(fd, 'W', 0);
	for (done = 0; (files || bytes ? done : now() - began) < amount; done++) {
		if (files || bytes) {
			must(fd + files * done, 'w', 2 * done);
			continue;
		}
		must(fd, 'W', chase * (done + 1) % 3);
		if (count && (pread(fd, &number, 8, 0) < 0 || (number++, pwrite(fd, &number, 8, 0)) != 8))
			err(1, "%s", argv[2]);
		must(fd, 'u', chase * done % 3);
	}
	printf("%ld %f\n", done, now() - began);
	return 0;
}
