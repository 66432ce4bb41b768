/* A stand-in for sg_persist, mpathpersist and dd that starts as fast as they do: slow_array DIRECTORY HOST ARGUMENT...
 *
 * The disk lunN, with the paths sdNpM, is the file DIRECTORY/lunN. Its first byte is the key that holds the
 * reservation, and byte K is 1 while the key K is registered. HOST.delay has the microseconds that each command takes.
 * Path M does not answer while HOST.silentM exists. Each command adds a line to HOST.sent.
 */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <unistd.h>

enum { KEYS = 16, NO_DEVICE = 15, CONFLICT = 24 };
static char line[4096], name[256];

static int has(const char *word) { return strstr(line, word) != NULL; }

static int key_after(const char *option, const char *other)
{
    option = has(option) ? option : other;
    return has(option) ? strtol(strstr(line, option) + strlen(option), NULL, 16) % KEYS : 0;
}

static int carry_out(unsigned char *disk)
{
    int own = key_after(" -K ", "--param-rk="), key = key_after(" -S ", "--param-sark=");

    if (has(" -c ")) {
        puts("  Persist Through Power Loss Capable(PTPL_C): 1\n  Persist Through Power Loss Active(PTPL_A): 1");
    } else if (has(" -k ")) {
        puts("  PR generation=0x1,");
        for (key = 1; key < KEYS; key++)
            if (disk[key])
                printf("    0x%x\n", key);
    } else if (has(" -r ")) {
        printf(disk[0] ? "  PR generation=0x1,\n    Key = 0x%x\n" : "  PR generation=0x1,\n", disk[0]);
    } else if (has(" -I ") || has(" --register-ignore ")) {
        disk[key] = 1;
    } else if (has(" -o ") && !disk[own]) {
        return CONFLICT;
    } else if (has(" -R ")) {
        disk[0] = disk[0] ? disk[0] : own;
    } else if (has(" -A ") || has(" -P ") || has(" --preempt-abort ")) {
        if (has(" -S 6f63") || !disk[key]) /* that is the key of the probe */
            return CONFLICT;
        disk[key] = 0;
        disk[0] = disk[0] == key ? own : disk[0];
    }
    return 0;
}

int main(int count, char **words)
{
    unsigned char disk[KEYS];
    int lun = -1, path = -1, delay = 0, file, code;
    FILE *text;

    for (int i = 3; i < count; i++) {
        const char *last = strrchr(words[i], '/');
        snprintf(line + strlen(line), sizeof line - strlen(line), " %s ", words[i]);
        line[strlen(line) - (i + 1 < count)] = 0;
        if (last && sscanf(last, "/lun%d", &lun) != 1)
            sscanf(last, "/sd%dp%d", &lun, &path);
    }
    if (lun < 0 || chdir(words[1]))
        return NO_DEVICE;
    snprintf(name, sizeof name, "%s.sent", words[2]);
    dprintf(open(name, O_WRONLY | O_CREAT | O_APPEND, 0644), "%s\n", line);
    snprintf(name, sizeof name, "%s.silent%d", words[2], path);
    while (!access(name, F_OK))
        sleep(1);
    snprintf(name, sizeof name, "%s.delay", words[2]);
    if ((text = fopen(name, "r")) && fscanf(text, "%d", &delay) == 1)
        usleep(delay);
    snprintf(name, sizeof name, "lun%02d", lun);
    if ((file = open(name, O_RDWR)) < 0 || flock(file, LOCK_EX) || read(file, disk, KEYS) != KEYS)
        return NO_DEVICE;
    code = carry_out(disk);
    return has(" -o ") && pwrite(file, disk, KEYS, 0) != KEYS ? NO_DEVICE : code;
}
