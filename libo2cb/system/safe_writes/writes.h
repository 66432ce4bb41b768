/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The cures that OCFS2 and GFS2 both need. Each module gets its own copy, after that of probes.h. */
#include <linux/errseq.h>
#include <linux/fs.h>
#include <linux/pagemap.h>
#include <linux/sched.h>
#include <linux/uio.h>

typedef int (*fsync_function)(struct file *file, loff_t start, loff_t end, int datasync);

/* Each module defines these. */
static ssize_t safe_write(struct kiocb *iocb, struct iov_iter *from);
static void adopt_volume(struct super_block *volume);

/* The NFS server checks a permission before each change, but may have opened nothing. */
static int at_permission(struct kprobe *probe, struct pt_regs *regs)
{
	struct inode *inode = argument(regs, 1);

	if (smp_load_acquire(&attached))
		adopt_volume(inode->i_sb);
	return 0;
}

/* Both filesystems place an append before they keep other nodes out. By now they do, and know the size. */
static void place_append(struct kiocb *iocb, struct iov_iter *from)
{
	struct inode *inode = file_inode(iocb->ki_filp);
	loff_t size = i_size_read(inode);

	/* The check of the largest size is over too. */
	if (size <= inode->i_sb->s_maxbytes - (loff_t)iov_iter_count(from))
		iocb->ki_pos = size;
}

/* The probed function is the kernel's, so other filesystems come here too. */
static int at_write(struct kprobe *probe, struct pt_regs *regs)
{
	struct kiocb *iocb = argument(regs, 0);

	if ((iocb->ki_flags & IOCB_APPEND) && iocb->ki_filp->f_op->write_iter == safe_write)
		place_append(iocb, argument(regs, 1));
	return 0;
}

/* Ends a change of extents through a descriptor that may have O_DSYNC or O_SYNC. */
static int sync_if_promised(struct file *file)
{
	if (!(file->f_flags & O_DSYNC) && !IS_SYNC(file_inode(file)))
		return 0;
	return vfs_fsync(file, !(file->f_flags & __O_SYNC));
}

/* Its threads are the kernel's own. A loop device and io_uring use workers instead. */
static bool is_nfs_server(void)
{
	return (current->flags & (PF_KTHREAD | PF_WQ_WORKER)) == PF_KTHREAD;
}

/* Makes each later fsync of this open file fail. One that is opened afterwards works, and reads what the disk has. */
static void keep_error(struct file *file, int error)
{
	struct address_space *mapping = file->f_mapping;
	errseq_t reported = 0;

	/* A failed commit or flush leaves no trace in the mapping. */
	if (!filemap_check_wb_err(mapping, 0))
		errseq_set(&mapping->wb_err, error);
	/* As if it had seen no error yet. This comes before any wait, during which another thread's fsync would succeed. */
	WRITE_ONCE(file->f_wb_err, 0);

	/* If the remaining pages failed later, the next program to open the file would inherit that error. */
	filemap_write_and_wait(mapping);
	errseq_check_and_advance(&mapping->wb_err, &reported);
	invalidate_mapping_pages(mapping, 0, -1);
}

/*
 * The kernel never repeats a write that the disk has refused, and says so only once. A program that repeats its fsync,
 * as a resumed guest's QEMU does, would take the data for stored.
 * The NFS server is spared: it has its clients write again, and would refuse that for as long as it keeps the file open.
 */
static int sync_with_lasting_error(fsync_function sync, struct file *file, loff_t start, loff_t end, int datasync)
{
	errseq_t since = READ_ONCE(file->f_wb_err);
	int error;

	if (is_nfs_server())
		return sync(file, start, end, datasync);

	error = filemap_check_wb_err(file->f_mapping, since);
	if (!error)
		error = sync(file, start, end, datasync);
	/* Of two threads that wait for the same page, the kernel tells only one. */
	if (!error)
		error = filemap_check_wb_err(file->f_mapping, since);
	if (error)
		keep_error(file, error);
	return error;
}
