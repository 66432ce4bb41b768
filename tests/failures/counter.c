/* Increments a counter that all nodes share, until SIGTERM.
 *
 *   counter FILE posix|flock MILLISECONDS     under this kind of lock, with this rest between two increments
 *
 * It says "C VALUE" once the new value is fsynced, "E ..." of an error, and "END" at last. If two say the same value,
 * an increment is lost.
 */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <unistd.h>

enum { WIDTH = 12, HOLD_MICROSECONDS = 30000 };

static void must(long result, const char *call) {
	if (result < 0) {
		printf("E %s: %s\n", call, strerror(errno));
		exit(1);
	}
}

int main(int count, char **words) {
	if (count != 4) return 2;
	int posix = !strcmp(words[2], "posix"), file = open(words[1], O_RDWR);
	struct timespec rest = {atol(words[3]) / 1000, atol(words[3]) % 1000 * 1000000};
	sigset_t end;
	sigemptyset(&end);
	sigaddset(&end, SIGTERM);
	sigprocmask(SIG_BLOCK, &end, NULL);
	setlinebuf(stdout);
	must(file, "open");
	while (sigtimedwait(&end, NULL, &rest) < 0) {
		char text[32] = "";
		must(posix ? lockf(file, F_LOCK, 0) : flock(file, LOCK_EX), "lock");
		must(pread(file, text, WIDTH, 0), "read");
		long value = atol(text) + 1;
		usleep(HOLD_MICROSECONDS); /* so that a second holder would meet this one, and a failure often does */
		sprintf(text, "%0*ld", WIDTH, value);
		must(pwrite(file, text, WIDTH, 0) - WIDTH, "write");
		must(fsync(file), "fsync");
		printf("C %ld\n", value);
		must(posix ? lockf(file, F_ULOCK, 0) : flock(file, LOCK_UN), "unlock");
	}
	puts("END");
	return 0;
}
