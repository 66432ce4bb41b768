/* An application on a shared volume, and the check of what it has left.
 *
 *   writer DIRECTORY TAG MILLISECONDS   until SIGTERM, with this rest between two rounds. All writers use the same
 *                                       directories and one common file, so that each round needs locks of other nodes
 *   writer DIRECTORY <PATHS             whether these files are there and whole
 *
 * It says "F PATH SECONDS" once a file is fsynced, with the time of the round; "E ..." of each error; "END" at last.
 */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

enum { MOST = 9000, DIRECTORIES = 4, NAME = 128 };

static long must(long result, const char *call, const char *path) {
	if (result < 0) {
		printf("E %s %s: %s\n", call, path, strerror(errno));
		exit(1);
	}
	return result;
}

static double now(void) {
	struct timespec time;
	clock_gettime(CLOCK_MONOTONIC, &time);
	return time.tv_sec + time.tv_nsec / 1e9;
}

/* Size and content follow from the path. Some files fit into their inode, others do not. */
static long content(const char *path, char *data) {
	unsigned seed = 0;
	while (*path) seed = seed * 31 + *path++;
	long size = 1 + rand_r(&seed) % MOST;
	for (long at = 0; at < size; at++) data[at] = (seed = seed * 1103515245 + 12345) >> 16;
	return size;
}

static void put(const char *path, int flags, const char *data, long size, int synced) {
	int file = must(open(path, O_WRONLY | O_CREAT | flags, 0644), "open", path);
	must(write(file, data, size) - size, "write", path);
	if (synced) must(fsync(file), "fsync", path);
	must(close(file), "close", path);
}

static int work(const char *tag, long milliseconds) {
	struct timespec rest = {milliseconds / 1000, milliseconds % 1000 * 1000000};
	char path[NAME], data[MOST];
	sigset_t end;
	sigemptyset(&end);
	sigaddset(&end, SIGTERM);
	sigprocmask(SIG_BLOCK, &end, NULL);
	for (int round = 0; sigtimedwait(&end, NULL, &rest) < 0; round++) {
		double begin = now();
		snprintf(path, NAME, "d%d", round % DIRECTORIES);
		if (round < DIRECTORIES && mkdir(path, 0755) && errno != EEXIST) must(-1, "mkdir", path);
		put("common", O_APPEND, tag, strlen(tag), 0);
		if (round % 2) must(unlink(tag), "unlink", tag);
		else put(tag, O_EXCL, tag, strlen(tag), 0);
		snprintf(path, NAME, "d%d/%s.%d", round % DIRECTORIES, tag, round);
		put(path, O_EXCL, data, content(path, data), 1);
		printf("F %s %.4f\n", path, now() - begin);
	}
	puts("END");
	return 0;
}

static int check(void) {
	char path[NAME], wanted[MOST], found[MOST + 1];
	int damaged = 0;
	while (scanf("%127s", path) == 1) {
		int file = open(path, O_RDONLY);
		long size = file < 0 ? -1 : read(file, found, sizeof found);
		if (size != content(path, wanted) || memcmp(wanted, found, size)) {
			printf("E %s: %s\n", path, size < 0 ? strerror(errno) : "it is not what was written");
			damaged = 1;
		}
		close(file);
	}
	return damaged;
}

int main(int count, char **words) {
	if (count != 2 && count != 4) return 2;
	setlinebuf(stdout);
	must(chdir(words[1]), "chdir", words[1]);
	return count == 4 ? work(words[2], atol(words[3])) : check();
}
