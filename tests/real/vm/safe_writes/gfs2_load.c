/* The programs of test_gfs2_cluster.py. Each prints "SAVED N" once its N-th record is durable, until it is killed.
 *
 * gfs2_load KIND FILE: writes records of 4 KiB, each of which is one line with its number.
 * gfs2_load check-KIND FILE COUNT: exits with 1 unless the file has so many, as far as that kind keeps them.
 */
#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#define REQUIRE(condition) ((condition) ? (void)0 : err(2, "%s", #condition))
#define KIND(name) (!strcmp(kind, name))
enum { BLOCK = 4096, RECORDS = 4096, UPLOAD_BLOCKS = 16, REST_MICROSECONDS = 20000 };

static char block[BLOCK] __attribute__((aligned(BLOCK)));
static const char *kind, *path;

static char *record(int number)
{
	memset(block, ' ', BLOCK);
	block[sprintf(block, "record %d", number)] = ' ';
	block[BLOCK - 1] = '\n';
	return block;
}

/* A new file takes the old one's name. */
static void replace(int number)
{
	char name[BLOCK];
	int file, folder = open(".", O_RDONLY);

	snprintf(name, sizeof(name), "%s.new", path);
	file = open(name, O_WRONLY | O_CREAT | O_TRUNC, 0600);
	REQUIRE(write(file, record(number), BLOCK) == BLOCK);
	REQUIRE(!fsync(file) && !rename(name, path) && !fsync(folder));
	close(file);
	close(folder);
}

/* A file of its own, in one write and without a promise. It may be short afterwards, but must show no deleted one. */
static void upload(int number)
{
	static char data[UPLOAD_BLOCKS * BLOCK];
	char name[BLOCK];
	int file;

	snprintf(name, sizeof(name), "%s-%d", path, number);
	file = open(name, O_WRONLY | O_CREAT, 0600);
	REQUIRE(write(file, memset(data, 'u', sizeof(data)), sizeof(data)) == sizeof(data));
	close(file);
}

static void save(int file, int number)
{
	off_t at = (off_t)number * BLOCK;

	if (KIND("replace")) {
		replace(number);
	} else if (KIND("upload")) {
		upload(number);
	} else if (KIND("mapped")) {
		char *memory = mmap(NULL, BLOCK, PROT_READ | PROT_WRITE, MAP_SHARED, file, at);

		REQUIRE(memory != MAP_FAILED);
		REQUIRE(!msync(memcpy(memory, record(number), BLOCK), BLOCK, MS_SYNC) && !munmap(memory, BLOCK));
	} else {
		/* The next record's block is freed, so that the file's blocks keep changing beside its overwrites. */
		if (KIND("punched") && number % 2)
			REQUIRE(!fallocate(file, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, at + BLOCK, BLOCK));
		REQUIRE(pwrite(file, record(number), BLOCK, at) == BLOCK);
		REQUIRE(!fdatasync(file));
	}
}

static int check(int count)
{
	char found[BLOCK];
	int file = open(path, O_RDONLY), lost = 0;

	REQUIRE(file >= 0);
	if (KIND("replace")) {
		REQUIRE(read(file, found, BLOCK) == BLOCK);
		return memcmp(found, record(count - 1), BLOCK) && memcmp(found, record(count), BLOCK);
	}
	for (int number = 0; number < count; number++)
		lost += read(file, found, BLOCK) != BLOCK || memcmp(found, record(number), BLOCK);
	printf("%s: %d of %d lost\n", kind, lost, count);
	return lost != 0;
}

int main(int argc, char **argv)
{
	int file;

	REQUIRE(argc == 3 || argc == 4);
	kind = argv[1];
	path = argv[2];
	if (argc == 4) {
		kind += strlen("check-");
		return check(atoi(argv[3]));
	}

	file = open(path, O_RDWR | O_CREAT | (KIND("direct") ? O_DIRECT : 0), 0600);
	REQUIRE(file >= 0);
	if (KIND("mapped"))
		REQUIRE(!ftruncate(file, (off_t)RECORDS * BLOCK));
	if (KIND("direct") || KIND("punched"))
		REQUIRE(!posix_fallocate(file, 0, (off_t)RECORDS * BLOCK));
	for (int number = 0; number < RECORDS; number++) {
		save(file, number);
		dprintf(STDOUT_FILENO, "SAVED %d\n", number);
		usleep(REST_MICROSECONDS);
	}
	return pause();
}
