/* Programs that change the same few names, from inside the folders. Each root is a folder of the volume.
 *
 * names change ROOT SEED STEPS: makes random calls, most of which may fail. Then it prints DONE and how many have
 *   succeeded, and stays in its folders until it is killed.
 * names show ROOT: prints the tree, as lookups and listings show it.
 */
#define _GNU_SOURCE
#include <dirent.h>
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#define REQUIRE(condition) ((condition) ? (void)0 : err(2, "%s", #condition))
#define PICK(array) (array)[rand() % (sizeof(array) / sizeof(*(array)))]

static const char *folders[] = { "a", "b", "c" }, *files[] = { "x", "y" };
static int held_folders[3], held_files[2];

static char *path_to(char *path, const char *name)
{
	static const char *starts[] = { "", "", "../", "/", "/" };

	strcpy(path, PICK(starts));
	while (rand() % 3 == 0 && strlen(path) < 8)
		strcat(strcat(path, PICK(folders)), "/");
	return strcat(path, name);
}

/* Replaces one of the descriptors that stay open. */
static int hold(int *place, int descriptor)
{
	if (descriptor < 0)
		return -1;
	close(*place);
	*place = descriptor;
	return 0;
}

static int step(void)
{
	char one[32], other[32];
	const char *folder = path_to(one, PICK(folders));
	struct stat status;
	int kind = rand() % 20;

	switch (kind) {
	case 0 ... 1: return mkdir(folder, 0755);
	case 2: return rmdir(folder);
	case 3 ... 6: return rename(folder, path_to(other, PICK(folders)));
	case 7 ... 8: return chdir(folder);
	case 9: return hold(&PICK(held_folders), open(folder, O_RDONLY | O_DIRECTORY));
	case 10: return fchdir(PICK(held_folders));
	case 11: return stat(folder, &status);
	case 12: return chmod(folder, 0700 | rand() % 0100);
	}

	const char *file = path_to(one, PICK(files));
	int *held = &PICK(held_files);

	switch (kind) {
	case 13 ... 14: return hold(held, open(file, O_WRONLY | O_CREAT | O_APPEND, 0644)) ?: write(*held, "line\n", 5);
	case 15: return rename(file, path_to(other, PICK(files)));
	case 16: return link(file, path_to(other, PICK(files)));
	case 17: return unlink(file);
	case 18: return rand() % 2 ? chown(file, rand() % 9, rand() % 9) : truncate(file, rand() % 9000);
	default: return setxattr(rand() % 2 ? file : ".", "user.note", "some text", 1 + rand() % 9, 0);
	}
}

static int change(int seed, int steps)
{
	int succeeded = 0;

	srand(seed);
	memset(held_folders, -1, sizeof(held_folders));
	memset(held_files, -1, sizeof(held_files));
	for (int number = 0; number < steps; number++) {
		if (step() >= 0)
			succeeded++;
		else if (errno == EROFS)
			err(1, "FAILED\nstep %d", number);
	}
	printf("DONE %d\n", succeeded);
	fflush(stdout);
	return pause();
}

static void show_folder(const char *path);

static void show_name(const char *folder, const char *name)
{
	char path[PATH_MAX], note[16] = "";
	struct stat it;

	snprintf(path, sizeof(path), "%s/%s", folder, name);
	if (stat(path, &it)) {
		if (errno != ENOENT)
			printf("%s: %s\n", path, strerror(errno));
		return;
	}
	getxattr(path, "user.note", note, sizeof(note) - 1);
	printf("%s: inode %lu, mode %o, %lu links, owner %u:%u, %ld bytes, note '%s'\n", path, it.st_ino, it.st_mode,
	       it.st_nlink, it.st_uid, it.st_gid, it.st_size, note);
	if (S_ISDIR(it.st_mode))
		show_folder(path);
}

/* A listing comes from the disk, but a lookup may come from the cache. So each possible name is looked up. */
static void show_folder(const char *path)
{
	struct dirent **entries;
	int count = scandir(*path ? path : "/", &entries, NULL, alphasort);

	for (int number = 0; number < count; number++)
		printf("%s lists %s as %lu\n", path, entries[number]->d_name, entries[number]->d_ino);
	for (size_t number = 0; number < sizeof(files) / sizeof(*files); number++)
		show_name(path, files[number]);
	for (size_t number = 0; number < sizeof(folders) / sizeof(*folders); number++)
		show_name(path, folders[number]);
}

int main(int argc, char **argv)
{
	REQUIRE(argc >= 3 && !chroot(argv[2]) && !chdir("/"));
	if (argc == 5 && !strcmp(argv[1], "change"))
		return change(atoi(argv[3]), atoi(argv[4]));
	show_folder("");
	return 0;
}
