/* Preloaded into ping_pong, which reports once a second: a counted second would take the host half a minute. */
#include <sys/time.h>
#include <time.h>

int gettimeofday(struct timeval *restrict time, void *restrict zone)
{
	struct timespec now;
	long microseconds;

	clock_gettime(CLOCK_MONOTONIC, &now);
	microseconds = (now.tv_sec * 1000000000 + now.tv_nsec) * FACTOR / 1000;
	*time = (struct timeval){ microseconds / 1000000, microseconds % 1000000 };
	return 0;
}
