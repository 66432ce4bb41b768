/* A stand-in for sg_persist, mpathpersist and dd that starts as fast as they do: slow_array DIRECTORY HOST ARGUMENT...
 * With -DPRELOAD it is a library instead, which answers SG_IO for the host n1, from the directory $SLOW_ARRAY.
 *
 * The disk lunN, with the paths sdNpM, is the file DIRECTORY/lunN. Its first byte is the key that holds the
 * reservation, and byte K is 1 while the key K is registered. HOST.delay has the microseconds that each command takes.
 * Path M does not answer while HOST.silentM exists. Each command adds a line to HOST.sent.
 */
#define _GNU_SOURCE
#include <fcntl.h>
#include <scsi/sg.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { KEYS = 16, NO_DEVICE = 15, CONFLICT = 24 };

/* Log a command, let its time pass, and read the disk. Returns its locked file, or -1. */
static int reach(const char *directory, const char *host, const char *command, int lun, int path, unsigned char *disk)
{
    char name[512], delay[32] = "";
    int file;

    snprintf(name, sizeof name, "%s/%s.sent", directory, host);
    dprintf(file = open(name, O_WRONLY | O_CREAT | O_APPEND, 0644), "%s\n", command);
    close(file);
    snprintf(name, sizeof name, "%s/%s.silent%d", directory, host, path);
    while (!access(name, F_OK))
        sleep(1);
    snprintf(name, sizeof name, "%s/%s.delay", directory, host);
    if (read(file = open(name, O_RDONLY), delay, sizeof delay - 1) > 0)
        usleep(atoi(delay));
    close(file);
    snprintf(name, sizeof name, "%s/lun%02d", directory, lun);
    return (file = open(name, O_RDWR)) < 0 || flock(file, LOCK_EX) || read(file, disk, KEYS) != KEYS ? -1 : file;
}

#ifdef PRELOAD
static __thread int lun = -1, path;

int open64(const char *name, int flags, ...)
{
    va_list more;
    va_start(more, flags);
    int mode = va_arg(more, int);
    va_end(more);
    return open(sscanf(name, "/dev/sd%dp%d", &lun, &path) == 2 ? "/dev/null" : name, flags, mode);
}

int ioctl(int device, unsigned long request, sg_io_hdr_t *io)
{
    if (request != SG_IO)
        return syscall(SYS_ioctl, device, request, io);
    unsigned char disk[KEYS], *data = io->dxferp, action = io->cmdp[0] == 0x5f ? 'G' : "krc"[io->cmdp[1]];
    char command[64];
    snprintf(command, sizeof command, "SG_IO -%c sd%dp%d", action, lun, path);
    if (close(reach(getenv("SLOW_ARRAY"), "n1", command, lun, path, disk)))
        io->host_status = 1;
    else if (action == 'G')
        io->status = disk[data[7] % KEYS] ? 0 : CONFLICT;
    else if (action == 'c')
        data[2] = data[3] = 1;
    else if (action == 'r' && disk[0])
        data[7] = 16, data[15] = disk[0], data[21] = 5;
    else if (action == 'k')
        for (int key = 1; key < KEYS; key++)
            if (disk[key])
                data[7] += 8, data[7 + data[7]] = key;
    return 0;
}
#else
static char line[4096];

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
    int lun = -1, path = -1, file, code;

    for (int i = 3; i < count; i++) {
        const char *last = strrchr(words[i], '/');
        snprintf(line + strlen(line), sizeof line - strlen(line), " %s ", words[i]);
        line[strlen(line) - (i + 1 < count)] = 0;
        if (last && sscanf(last, "/lun%d", &lun) != 1)
            sscanf(last, "/sd%dp%d", &lun, &path);
    }
    if ((file = reach(words[1], words[2], line, lun, path, disk)) < 0)
        return NO_DEVICE;
    code = carry_out(disk);
    return has(" -o ") && pwrite(file, disk, KEYS, 0) != KEYS ? NO_DEVICE : code;
}
#endif
