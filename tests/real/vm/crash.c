/* Crashes in its own code, so that the kernel's line about it has the name of its file. */
int main(int count, char **arguments)
{
	return *(volatile int *)arguments[count];
}
