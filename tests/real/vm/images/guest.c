/*
 * The whole operating system of a virtual machine that writes to its disk without end, for live migrations.
 *
 * It is a Multiboot kernel with a driver for a legacy virtio disk in PCI slot 4. It writes the blocks of disk_user.py,
 * eight at a time, flushes, and reads a block back. The ledger of expected.py goes to QEMU's debug console.
 */
typedef unsigned char u8;
typedef unsigned short u16;
typedef unsigned int u32;
typedef unsigned long long u64;

enum { BATCH = 8, QUEUE = 1024, WORDS = 1024, MOST_BLOCKS = 1 << 16, DEBUG_CONSOLE = 0xe9 };
enum { READ = 0, WRITE = 1, FLUSH = 4 };
enum { NEXT = 1, DEVICE_WRITES = 2, FEATURE_FLUSH = 1 << 9 };
enum { FEATURES = 4, QUEUE_PAGE = 8, NOTIFY = 16, STATUS = 18, CAPACITY = 20 };

__asm__(".text; .align 4; .long 0x1badb002, 0, -0x1badb002\n"
	".globl _start; _start: mov $0x90000, %esp; call run");

static volatile struct {
	struct { u64 address; u32 length; u16 flags, next; } descriptors[QUEUE];
	struct { u16 flags, index, ring[QUEUE]; } available;
	_Alignas(4096) struct { u16 flags, index; u32 ring[2 * QUEUE]; } used;
} queue;
static volatile struct { u32 type, unused; u64 sector; u8 status; } requests[BATCH];
static volatile u32 data[BATCH][WORDS];
static u32 written[MOST_BLOCKS];
static u32 blocks;
static u16 port, sent;

#define OUT(type, where, value) __asm__ volatile("out %0, %1" : : "a"((type)(value)), "d"((u16)(where)) : "memory")

static u32 in(u16 where)
{
	u32 value;

	__asm__ volatile("in %1, %0" : "=a"(value) : "d"(where));
	return value;
}

static void say(char letter)
{
	OUT(u8, DEBUG_CONSOLE, letter);
}

static void say_number(u32 number)
{
	if (number > 9)
		say_number(number / 10);
	else
		say(' ');
	say('0' + number % 10);
}

static void complain(u32 block)
{
	say('E'), say_number(block), say('\n');
}

static void describe(int at, volatile void *address, u32 length, u16 flags, u16 next)
{
	queue.descriptors[at].address = (u32)address;
	queue.descriptors[at].length = length;
	queue.descriptors[at].flags = flags;
	queue.descriptors[at].next = next;
}

static void prepare(int slot, u32 type, u32 block)
{
	int at = 3 * slot;

	requests[slot].type = type;
	requests[slot].sector = block * 8;
	describe(at, &requests[slot], 16, NEXT, type == FLUSH ? at + 2 : at + 1);
	describe(at + 1, data[slot], sizeof data[slot], type == READ ? NEXT | DEVICE_WRITES : NEXT, at + 2);
	describe(at + 2, &requests[slot].status, 1, DEVICE_WRITES, 0);
	queue.available.ring[sent++ % QUEUE] = at;
}

static void complete(int count)
{
	queue.available.index = sent;
	OUT(u16, port + NOTIFY, 0);
	while (queue.used.index != sent)
		;
	while (count--)
		if (requests[count].status)
			complain(requests[count].sector / 8);
}

static u32 any_block(void)
{
	static u32 state = 1;

	state = state * 1103515245 + 12345;
	return (state >> 8) % blocks % MOST_BLOCKS;
}

void run(void)
{
	u32 number = 0;

	OUT(u32, 0xcf8, 0x80000000 | 4 << 11 | 0x10);
	port = in(0xcfc) & ~3;
	OUT(u8, port + STATUS, 0);
	OUT(u8, port + STATUS, 3);
	OUT(u32, port + FEATURES, FEATURE_FLUSH);
	OUT(u32, port + QUEUE_PAGE, (u32)&queue >> 12);
	OUT(u8, port + STATUS, 7);
	blocks = in(port + CAPACITY) / 8;
	for (;;) {
		u32 first = number + 1, block;

		for (int slot = 0; slot < BATCH; slot++) {
			while (written[block = any_block()] >= first)
				;
			written[block] = ++number;
			for (int word = 0; word < WORDS; word++)
				data[slot][word] = word % 2 ? block : number;
			say('W'), say_number(number), say_number(block), say_number(1), say('\n');
			prepare(slot, WRITE, block);
		}
		complete(BATCH);
		prepare(0, FLUSH, 0);
		complete(1);
		say('F');
		while (first <= number)
			say_number(first++);
		say('\n');

		prepare(0, READ, block = any_block());
		complete(1);
		if (data[0][0] != written[block] || data[0][WORDS - 1] != (written[block] ? block : 0))
			complain(block);
	}
}
