// SPDX-License-Identifier: GPL-2.0-or-later
/*
 * Makes OCFS2 keep the writes that it has acknowledged. docs/internals/ocfs2-faults.md describes the faults.
 *
 * The module needs only the kernel's headers, and knows none of OCFS2's structures. Probes give each opened file, its
 * inode and its volume a copy of OCFS2's table of operations, in which one function is wrapped. These copies stay in
 * use, so the module cannot be unloaded.
 */
#include <linux/buffer_head.h>
#include <linux/exportfs.h>
#include <linux/fs.h>
#include <linux/jbd2.h>
#include <linux/kallsyms.h>
#include <linux/kprobes.h>
#include <linux/module.h>
#include <linux/pagemap.h>
#include <linux/seq_file.h>
#include <linux/uio.h>
#include <linux/version.h>

#if LINUX_VERSION_CODE < KERNEL_VERSION(6, 3, 0)
#define file_mnt_idmap file_mnt_user_ns
#define __blockdev_direct_IO(iocb, inode, disk, iter, get_block, end_io, flags) \
	__blockdev_direct_IO(iocb, inode, disk, iter, get_block, end_io, NULL, flags)
#endif

/* OCFS2's own functions. */
static ssize_t (*stock_write)(struct kiocb *, struct iov_iter *);
static ssize_t (*stock_direct_io)(struct kiocb *, struct iov_iter *);
static get_block_t *stock_get_block;
static dio_iodone_t *stock_end_io;

/* OCFS2 has two tables for files: without and with POSIX locks between nodes. */
static struct file_operations file_ops[2];
static struct export_operations export_ops;
/*
 * These two are equal, and serve as one bit of state for each inode. It has the second while its extents have a change
 * that fsync would not commit.
 */
static struct address_space_operations recorded_ops, unrecorded_ops;

/* Direct I/O */

/* A file whose data is in its inode has no extents. OCFS2 logs an error if it is asked for one. */
static bool may_be_inline(struct inode *inode)
{
	return !inode->i_blocks && i_size_read(inode) < i_blocksize(inode);
}

/*
 * OCFS2 marks a new cluster as written while its zeroes are only in the page cache. If that happens after a direct read
 * has flushed its range, the read would get what a deleted file had there. So each extent is flushed once it is known.
 */
static int get_flushed_block(struct inode *inode, sector_t block, struct buffer_head *extent, int create)
{
	int error = stock_get_block(inode, block, extent, create);
	loff_t first = (loff_t)block << inode->i_blkbits;
	loff_t last = first + extent->b_size - 1;

	if (error || !buffer_mapped(extent) || !filemap_range_needs_writeback(inode->i_mapping, first, last))
		return error;
	return filemap_write_and_wait_range(inode->i_mapping, first, last);
}

/* Whether these bytes lie in written extents. OCFS2 asks the same function, under the same locks. */
static bool is_overwrite(struct inode *inode, loff_t start, loff_t end)
{
	start = round_down(start, (loff_t)i_blocksize(inode));
	end = round_up(end, (loff_t)i_blocksize(inode));
	while (start < end) {
		struct buffer_head extent = { .b_size = end - start };

		if (stock_get_block(inode, start >> inode->i_blkbits, &extent, 0))
			return false;
		if (!buffer_mapped(&extent) || !extent.b_size)
			return false;
		start += extent.b_size;
	}
	return true;
}

/*
 * Makes the next fsync commit all changes so far. Setting the times is the only way to do that from outside.
 * The current time needs no ownership of the file, and the caller holds the inode's lock.
 */
static int record_transaction(struct file *file)
{
	struct inode *inode = file_inode(file);
	struct iattr times = { .ia_valid = ATTR_MTIME | ATTR_CTIME };

	times.ia_mtime = times.ia_ctime = current_time(inode);
	return inode->i_op->setattr(file_mnt_idmap(file), file_dentry(file), &times);
}

/*
 * A write that changes extents is made synchronous. So it keeps the inode's lock until its clusters are marked as
 * written and the transaction is recorded, and no other write can be acknowledged in them before that.
 */
static ssize_t first_write(struct kiocb *iocb, struct iov_iter *from)
{
	struct address_space *mapping = iocb->ki_filp->f_mapping;
	typeof(iocb->ki_complete) complete = iocb->ki_complete;
	ssize_t bytes;
	int error;

	if (iocb->ki_flags & IOCB_NOWAIT)
		return -EAGAIN;

	/* A write that fails may have marked some clusters. The next one then records that. */
	WRITE_ONCE(mapping->a_ops, &unrecorded_ops);
	iocb->ki_complete = NULL;
	bytes = stock_direct_io(iocb, from);
	iocb->ki_complete = complete;
	if (bytes <= 0)
		return bytes;

	error = record_transaction(iocb->ki_filp);
	if (error)
		return error;
	WRITE_ONCE(mapping->a_ops, &recorded_ops);
	return bytes;
}

/*
 * For a write, OCFS2 calls this with the inode's lock and its cluster-wide rw lock. So neither this node nor another can
 * truncate the file or punch a hole meanwhile. If the result is 0, the kernel uses the page cache instead.
 */
static ssize_t safe_direct_io(struct kiocb *iocb, struct iov_iter *iter)
{
	struct inode *inode = file_inode(iocb->ki_filp);
	loff_t start = iocb->ki_pos, end = start + iov_iter_count(iter);

	/* OCFS2 does the same, unless the volume has the feature append-dio. With that, a growing file loses writes. */
	if (end > i_size_read(inode) || may_be_inline(inode))
		return 0;

	if (iov_iter_rw(iter) == READ)
		return __blockdev_direct_IO(iocb, inode, inode->i_sb->s_bdev, iter, get_flushed_block, stock_end_io, 0);

	if (READ_ONCE(inode->i_mapping->a_ops) == &recorded_ops && is_overwrite(inode, start, end))
		return stock_direct_io(iocb, iter);
	return first_write(iocb, iter);
}

/* Synchronous writes and appends */

static ssize_t safe_write(struct kiocb *iocb, struct iov_iter *from)
{
	struct file *file = iocb->ki_filp;
	struct inode *inode = file_inode(file);
	bool direct = iocb->ki_flags & IOCB_DIRECT;
	bool direct_append = direct && (iocb->ki_flags & IOCB_APPEND);
	bool stock_syncs = !direct && ((file->f_flags & O_DSYNC) || IS_SYNC(inode));
	loff_t position = iocb->ki_pos;
	ssize_t bytes;

	/* With coherency=buffered, OCFS2 excludes other nodes only if the position is near the end. It is replaced later. */
	if (direct_append)
		iocb->ki_pos = inode->i_sb->s_maxbytes;

	bytes = stock_write(iocb, from);
	/* The request may be freed by now. The kernel syncs it when it completes. */
	if (bytes == -EIOCBQUEUED)
		return bytes;
	if (bytes <= 0 && direct_append)
		iocb->ki_pos = position;
	if (bytes <= 0 || stock_syncs)
		return bytes;
	return generic_write_sync(iocb, bytes);
}

/* OCFS2 chooses the place of an append before it has refreshed the size. By now it has, and keeps other writers out. */
static void place_append(struct kiocb *iocb, struct iov_iter *from)
{
	struct inode *inode = file_inode(iocb->ki_filp);
	loff_t size = i_size_read(inode);

	/* The check of the largest size is over too. */
	if (size <= inode->i_sb->s_maxbytes - (loff_t)iov_iter_count(from))
		iocb->ki_pos = size;
}

/* The NFS server */

static DEFINE_MUTEX(asking);
static struct task_struct *asker;
static journal_t *answer;

/* sync_fs starts a commit without waiting, and a probe sees of which journal. The result is NULL if probes are off. */
static journal_t *journal_of(struct super_block *volume)
{
	journal_t *journal;

	mutex_lock(&asking);
	answer = NULL;
	WRITE_ONCE(asker, current);
	volume->s_op->sync_fs(volume, 0);
	WRITE_ONCE(asker, NULL);
	journal = READ_ONCE(answer);
	mutex_unlock(&asking);
	return journal;
}

/* A waiting sync_fs is second best: it hides a failed commit, and checkpoints the whole journal after each deletion. */
static int commit_metadata(struct inode *inode)
{
	journal_t *journal = journal_of(inode->i_sb);

	if (!journal)
		return inode->i_sb->s_op->sync_fs(inode->i_sb, 1);
	if (jbd2_journal_force_commit(journal) || is_journal_aborted(journal))
		return -EIO;
	return 0;
}

/* The copies of OCFS2's tables */

static DEFINE_RAW_SPINLOCK(copying);

/* A file that was opened before the load, or while probes were off, lacks this line in /proc/PID/fdinfo. */
static void show_fdinfo(struct seq_file *text, struct file *file)
{
	seq_puts(text, "ocfs2_safe_writes:\t1\n");
}

static void adopt_file(struct file *file)
{
	struct file_operations *ops = &file_ops[!!file->f_op->lock];
	struct address_space *mapping = file->f_mapping;

	raw_spin_lock(&copying);
	if (!ops->write_iter) {
		stock_write = file->f_op->write_iter;
		*ops = *file->f_op;
		ops->write_iter = safe_write;
		ops->show_fdinfo = show_fdinfo;
	}
	if (!stock_direct_io) {
		stock_direct_io = mapping->a_ops->direct_IO;
		recorded_ops = *mapping->a_ops;
		recorded_ops.direct_IO = safe_direct_io;
		unrecorded_ops = recorded_ops;
	}
	if (mapping->a_ops->direct_IO == stock_direct_io)
		smp_store_release(&mapping->a_ops, &recorded_ops);
	raw_spin_unlock(&copying);
	file->f_op = ops;
}

static void adopt_volume(struct super_block *volume)
{
	if (volume->s_export_op->commit_metadata)
		return;

	raw_spin_lock(&copying);
	if (!export_ops.commit_metadata) {
		export_ops = *volume->s_export_op;
		export_ops.commit_metadata = commit_metadata;
	}
	raw_spin_unlock(&copying);
	smp_store_release(&volume->s_export_op, &export_ops);
}

/* The probes */

/* Each probe acts as soon as it is registered. If a later one fails, the module is freed, and nothing may point here. */
static bool attached;
static atomic_t self_tests;

static void *argument(struct pt_regs *regs, unsigned int number)
{
	return (void *)regs_get_kernel_argument(regs, number);
}

static int at_open(struct kprobe *probe, struct pt_regs *regs)
{
	if (smp_load_acquire(&attached))
		adopt_file(argument(regs, 1));
	return 0;
}

/* The NFS server checks a permission before each change. */
static int at_permission(struct kprobe *probe, struct pt_regs *regs)
{
	struct inode *inode = argument(regs, 1);

	if (smp_load_acquire(&attached))
		adopt_volume(inode->i_sb);
	return 0;
}

static int at_write(struct kprobe *probe, struct pt_regs *regs)
{
	struct kiocb *iocb = argument(regs, 0);

	if ((iocb->ki_flags & IOCB_APPEND) && iocb->ki_filp->f_op->write_iter == safe_write)
		place_append(iocb, argument(regs, 1));
	return 0;
}

/* OCFS2 copies a shared extent before the write, which then looks like an overwrite. */
static int at_copy_on_write(struct kprobe *probe, struct pt_regs *regs)
{
	struct inode *inode = argument(regs, 0);

	if (READ_ONCE(inode->i_mapping->a_ops) == &recorded_ops)
		WRITE_ONCE(inode->i_mapping->a_ops, &unrecorded_ops);
	return 0;
}

static int at_commit(struct kprobe *probe, struct pt_regs *regs)
{
	if (READ_ONCE(asker) == current)
		WRITE_ONCE(answer, argument(regs, 0));
	return 0;
}

static int at_self_test(struct kprobe *probe, struct pt_regs *regs)
{
	atomic_inc(&self_tests);
	return 0;
}

static noinline void self_test(void)
{
	barrier();	/* keeps the call */
}

static struct kprobe probes[] = {
	{ .symbol_name = "__generic_file_write_iter", .pre_handler = at_write },
	{ .symbol_name = "jbd2_journal_start_commit", .pre_handler = at_commit },
	{ .symbol_name = "ocfs2_refcount_cow", .pre_handler = at_copy_on_write },
	{ .symbol_name = "ocfs2_permission", .pre_handler = at_permission },
	{ .symbol_name = "ocfs2_file_open", .pre_handler = at_open },
	{ .addr = (kprobe_opcode_t *)self_test, .pre_handler = at_self_test },
};

/* Being loaded proves nothing, because debugfs and a sysctl can switch all probes off. So each read fires one. */
static int get_working(char *text, const struct kernel_param *param)
{
	int before = atomic_read(&self_tests);
	bool works = smp_load_acquire(&attached);

	self_test();
	if (atomic_read(&self_tests) == before)
		works = false;
	return sprintf(text, "%c\n", works ? 'Y' : 'N');
}

static int set_working(const char *text, const struct kernel_param *param)
{
	return -EPERM;
}

static const struct kernel_param_ops working_ops = { .get = get_working, .set = set_working };
module_param_cb(working, &working_ops, NULL, 0444);
MODULE_PARM_DESC(working, "Whether the probes fire (read-only)");

/* The address of a function that is not exported, or NULL. */
static void * __init find_function(const char *name)
{
	struct kprobe probe = { .symbol_name = name, .flags = KPROBE_FLAG_DISABLED };
	char symbol[KSYM_SYMBOL_LEN];
	const char *offset;

	if (register_kprobe(&probe))
		return NULL;
	unregister_kprobe(&probe);

	/* With indirect branch tracking, a probe stands behind the instruction at which a call has to arrive. */
	sprint_symbol(symbol, (unsigned long)probe.addr);
	offset = strchr(symbol, '+');
	return offset ? (char *)probe.addr - simple_strtoul(offset + 1, NULL, 16) : NULL;
}

static int __init attach(void)
{
	struct kprobe *all[ARRAY_SIZE(probes)];
	int number;

	stock_get_block = find_function("ocfs2_lock_get_block");
	stock_end_io = find_function("ocfs2_dio_end_io");
	/* The third function is not called. Without it, OCFS2's direct I/O is not the one that this module knows. */
	if (!stock_get_block || !stock_end_io || !find_function("ocfs2_dio_wr_get_block"))
		return -EOPNOTSUPP;

	for (number = 0; number < ARRAY_SIZE(probes); number++)
		all[number] = &probes[number];
	return register_kprobes(all, ARRAY_SIZE(all));
}

static int __init safe_writes_init(void)
{
	struct file_system_type *ocfs2 = get_fs_type("ocfs2");	/* loads it, and keeps it loaded */
	int error;

	if (!ocfs2)
		return -ENODEV;

	error = attach();
	if (error) {
		pr_err("ocfs2_safe_writes: cannot attach to this kernel's OCFS2 (error %d)\n", error);
		module_put(ocfs2->owner);
		return error;
	}
	smp_store_release(&attached, true);
	return 0;
}

module_init(safe_writes_init);
MODULE_DESCRIPTION("Makes OCFS2 keep direct, synchronous, appended and exported writes");
MODULE_LICENSE("GPL");
