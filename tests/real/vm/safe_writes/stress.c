/* Races that need real concurrency. The exit code is 1 if a check fails.
 *
 * stress holes FILE CLUSTERS: reads a block that nobody has written, while another of its cluster gets its first write.
 * stress cached FILE CLUSTERS: the same, but the writes go through the page cache.
 * stress growing FILE CLUSTERS: the same, but each write grows the file.
 * stress append FILE NAME THREADS LINES: appends numbered lines, in each way that the kernel offers.
 */
#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/uio.h>
#include <unistd.h>

#define REQUIRE(condition) ((condition) ? (void)0 : err(2, "%s", #condition))
enum { BLOCK = 4096, CLUSTER = 65536, SECTOR = 512, MOST_THREADS = 64 };

static char **arguments;
static int clusters;
static _Atomic int current_cluster, reads;

static void *write_each_cluster(void *unused)
{
	char *block = memset(aligned_alloc(BLOCK, BLOCK), 'w', BLOCK);
	int file = open(arguments[2], O_WRONLY | (strcmp(arguments[1], "cached") ? O_DIRECT : 0));

	for (; current_cluster < clusters; current_cluster++) {
		while (reads < current_cluster)
			usleep(50);	/* a writer that outruns the reader would prove nothing */
		REQUIRE(pwrite(file, block, BLOCK, (off_t)(current_cluster + 1) * CLUSTER - BLOCK) == BLOCK);
	}
	return NULL;
}

static int read_beside_writes(int grows)
{
	static const char zeroes[BLOCK];
	char *block = aligned_alloc(BLOCK, BLOCK);
	int wrong = 0, cluster, file;
	pthread_t writer;

	clusters = atoi(arguments[3]);
	file = open(arguments[2], O_RDWR | O_CREAT | O_EXCL | O_DIRECT, 0600);
	REQUIRE(file >= 0 && !ftruncate(file, grows ? 0 : (off_t)clusters * CLUSTER));
	pthread_create(&writer, NULL, write_each_cluster, NULL);
	while ((cluster = current_cluster) < clusters) {
		ssize_t bytes = pread(file, block, BLOCK, (off_t)cluster * CLUSTER + CLUSTER / 2);

		REQUIRE(bytes >= 0);
		reads++;
		wrong += !!memcmp(block, zeroes, bytes);
		if (reads % 4 == 0)
			usleep(100);	/* lets the writer run, if there is one processor */
	}
	printf("%d of %d reads were not zeroes\n", wrong, reads);
	return wrong != 0;
}

static void *append_lines(void *argument)
{
	static const int modes[] = { O_APPEND, 0, O_APPEND | O_DIRECT };
	int thread = (long)argument, mode = modes[thread % 3];
	int file = open(arguments[2], O_WRONLY | O_CREAT | mode, 0600);
	struct iovec line = { aligned_alloc(BLOCK, BLOCK), SECTOR };	/* a direct write has to be aligned */

	REQUIRE(file >= 0);
	for (int number = 0; number < atoi(arguments[5]); number++) {
		char text[SECTOR];

		snprintf(text, sizeof(text), "%s-%d-%d", arguments[3], thread, number);
		snprintf(line.iov_base, BLOCK, "%-*s\n", SECTOR - 1, text);
		/* A descriptor whose position is far from the end must be kept apart from other nodes too. */
		REQUIRE(lseek(file, 0, SEEK_SET) == 0);
		REQUIRE(pwritev2(file, &line, 1, -1, mode ? 0 : RWF_APPEND) == SECTOR);
		usleep(20000);	/* so that the nodes overlap */
	}
	return NULL;
}

static int append(void)
{
	pthread_t threads[MOST_THREADS];
	long count = atoi(arguments[4]);

	REQUIRE(count <= MOST_THREADS);
	for (long number = 0; number < count; number++)
		pthread_create(&threads[number], NULL, append_lines, (void *)number);
	for (long number = 0; number < count; number++)
		pthread_join(threads[number], NULL);
	return 0;
}

int main(int argc, char **argv)
{
	arguments = argv;
	if (argc == 6 && !strcmp(argv[1], "append"))
		return append();
	REQUIRE(argc == 4);
	return read_beside_writes(!strcmp(argv[1], "growing"));
}
