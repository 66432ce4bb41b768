/* Takes DLM locks as told on its input, and prints how many requests have not been granted yet.
 *
 * Each line is "PREFIX COUNT MODE". It requests that mode on the resources PREFIX0, PREFIX1 and so on, or converts the
 * locks that it has there. MODE is 0 for NL, 3 for PR, and 5 for EX. An empty line only asks for the number.
 */
#include <sys/types.h>
#include <libdlm.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static struct dlm_lksb *locks['z' + 1];
static long ungranted;

static void granted(void *lksb)
{
	if (((struct dlm_lksb *)lksb)->sb_status == 0)
		ungranted--;
}

int main(void)
{
	dlm_lshandle_t space = dlm_create_lockspace("locks", 0600);
	char line[80], name[32], prefix;
	int count, mode;

	if (!space)
		return perror("dlm_create_lockspace"), 1;
	struct pollfd events = { dlm_ls_get_fd(space), POLLIN };
	while (fgets(line, sizeof line, stdin)) {
		if (sscanf(line, "%c %d %d", &prefix, &count, &mode) != 3)
			count = 0;
		int flags = count && locks[(int)prefix] ? LKF_CONVERT : 0;
		if (count && !flags)
			locks[(int)prefix] = calloc(count, sizeof(struct dlm_lksb));
		for (int i = 0; i < count; i++, ungranted++) {
			struct dlm_lksb *lksb = &locks[(int)prefix][i];
			int length = sprintf(name, "%c%d", prefix, i);
			if (dlm_ls_lock(space, mode, lksb, flags, name, length, 0, granted, lksb, NULL, NULL))
				return perror("dlm_ls_lock"), 1;
		}
		while (poll(&events, 1, 1000) > 0)
			dlm_dispatch(events.fd);
		printf("%ld\n", ungranted);
		fflush(stdout);
	}
}
