/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Stores the time of direct writes, by which a backup finds changed files. OCFS2 sets it only in memory, and GFS2 not
 * at all since Linux 6.7. Each module gets its own copy, after that of writes.h.
 *
 * Storing it at each write would take an exclusive lock and a transaction. So a worker does it at most once in a period,
 * and again after the last write. Closing the file does it at once.
 */
#include <linux/fs.h>
#include <linux/mount.h>
#include <linux/slab.h>
#include <linux/version.h>
#include <linux/workqueue.h>

#if LINUX_VERSION_CODE < KERNEL_VERSION(6, 3, 0)
#define mnt_idmap user_namespace
#define nop_mnt_idmap init_user_ns
#endif

/* With GFS2's usual 30 s between commits, the time is on the disk within a minute. */
#define TIMES_PERIOD (25 * HZ)

/* An inode has this in i_private, which neither filesystem uses, from its first direct write until it is dropped. */
struct times {
	struct inode *inode;
	struct delayed_work work;
	struct task_struct *storer;	/* the task that is storing them */
	spinlock_t lock;		/* for the rest */
	struct path path;		/* held while the work is due */
	unsigned long stored;		/* when that last happened, in jiffies */
	enum { STORED, IN_FLIGHT, WRITTEN } state;
};

/* Each module defines these. The first allocates zeroes, and cannot fail. The second calls set_times. */
static struct times *new_times(struct inode *inode);
static void set_times_without_commit(struct times *times, struct dentry *entry);

static int (*stock_setattr)(struct mnt_idmap *, struct dentry *, struct iattr *);
static int (*stock_release)(struct inode *, struct file *);
static struct inode_operations inode_ops;

static struct times *times_of(struct inode *inode)
{
	return smp_load_acquire(&inode->i_private);
}

static bool is_storing_times(struct inode *inode)
{
	struct times *times = times_of(inode);

	return times && READ_ONCE(times->storer) == current;
}

/* The current time needs no ownership of the file. The caller holds the inode's lock. */
static int set_times(struct dentry *entry)
{
	struct iattr now = { .ia_valid = ATTR_MTIME | ATTR_CTIME };

	now.ia_mtime = now.ia_ctime = current_time(d_inode(entry));
	return stock_setattr(&nop_mnt_idmap, entry, &now);
}

/* A failure is not reported: it means that the file is deleted or immutable, or that the volume has failed. */
static void store_times(struct times *times, bool is_closing)
{
	struct inode *inode = times->inode;
	struct path path;
	bool is_due;

	if (!READ_ONCE(times->path.dentry))
		return;
	/* Closing a file must not wait for a thaw. */
	if (!sb_start_write_trylock(inode->i_sb)) {
		queue_delayed_work(system_long_wq, &times->work, HZ);
		return;
	}
	inode_lock(inode);

	spin_lock(&times->lock);
	path = times->path;
	is_due = times->state != STORED && inode->i_nlink && !sb_rdonly(inode->i_sb);
	times->stored = jiffies;
	/* A write may still be on its way. Reads count too, so this is repeated only once. */
	if (times->state == WRITTEN && !is_closing && atomic_read(&inode->i_dio_count)) {
		WRITE_ONCE(times->state, IN_FLIGHT);
		path_get(&path);
		queue_delayed_work(system_long_wq, &times->work, TIMES_PERIOD);
	} else {
		WRITE_ONCE(times->state, STORED);
		times->path = (struct path){ };
	}
	spin_unlock(&times->lock);

	if (is_due) {
		WRITE_ONCE(times->storer, current);
		set_times_without_commit(times, path.dentry);
		WRITE_ONCE(times->storer, NULL);
	}
	inode_unlock(inode);
	sb_end_write(inode->i_sb);
	/* This can free the inode and its times. */
	if (path.dentry)
		path_put(&path);
}

static void store_times_in_worker(struct work_struct *work)
{
	store_times(container_of(to_delayed_work(work), struct times, work), false);
}

/* A program that sets the time after its writes, as `cp -p` does, wants to keep it. */
static int safe_setattr(struct mnt_idmap *idmap, struct dentry *entry, struct iattr *change)
{
	struct times *times = times_of(d_inode(entry));
	int error = stock_setattr(idmap, entry, change);

	if (!error && times && (change->ia_valid & ATTR_MTIME)) {
		spin_lock(&times->lock);
		WRITE_ONCE(times->state, STORED);
		spin_unlock(&times->lock);
	}
	return error;
}

/* Creates them if the inode has none. Its volume must have been adopted, which frees them. */
static struct times *get_times(struct inode *inode)
{
	struct times *times = times_of(inode);

	if (times)
		return times;

	times = new_times(inode);
	times->inode = inode;
	times->stored = jiffies - TIMES_PERIOD;
	spin_lock_init(&times->lock);
	INIT_DELAYED_WORK(&times->work, store_times_in_worker);

	raw_spin_lock(&copying);
	if (!stock_setattr) {
		stock_setattr = inode->i_op->setattr;
		inode_ops = *inode->i_op;
		inode_ops.setattr = safe_setattr;
	}
	if (inode->i_op->setattr == stock_setattr)
		smp_store_release(&inode->i_op, &inode_ops);
	raw_spin_unlock(&copying);

	if (cmpxchg(&inode->i_private, NULL, times))
		kfree(times);
	return times_of(inode);
}

/* Call this with the result of a direct write. Before it, the time could be stored too early. */
static void note_direct_write(struct file *file, ssize_t bytes)
{
	struct times *times;
	unsigned long elapsed;

	if (bytes <= 0 && bytes != -EIOCBQUEUED)
		return;
	times = get_times(file_inode(file));
	if (READ_ONCE(times->state) == WRITTEN)
		return;

	spin_lock(&times->lock);
	WRITE_ONCE(times->state, WRITTEN);
	if (!times->path.dentry) {
		times->path = (struct path){ .mnt = file->f_path.mnt, .dentry = file_dentry(file) };
		path_get(&times->path);
	}
	elapsed = jiffies - times->stored;
	queue_delayed_work(system_long_wq, &times->work, elapsed < TIMES_PERIOD ? TIMES_PERIOD - elapsed : 0);
	spin_unlock(&times->lock);
}

/* This also gives up the path, which would keep the volume from being unmounted. */
static int safe_release(struct inode *inode, struct file *file)
{
	struct times *times = times_of(inode);

	if (times && (file->f_mode & FMODE_WRITE)) {
		cancel_delayed_work_sync(&times->work);
		store_times(times, true);
	}
	return stock_release(inode, file);
}

/* Call this before an inode is dropped. Its work can still be queued, but has nothing to do. */
static void free_times(struct inode *inode)
{
	struct times *times = times_of(inode);

	if (!times)
		return;
	if (current_work() == &times->work.work)
		cancel_delayed_work(&times->work);
	else
		cancel_delayed_work_sync(&times->work);
	inode->i_private = NULL;
	kfree(times);
}
