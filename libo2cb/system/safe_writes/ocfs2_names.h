/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What ocfs2_safe_writes does for lookups, renames and links. Only that module includes this. */
#include <linux/dcache.h>
#include <linux/fs.h>
#include <linux/wait.h>

static const struct inode_operations *stock_folder_ops;
static struct inode_operations folder_ops;

/* Durable names */

/*
 * OCFS2 records a rename only for the folders, and in Linux 6.1 a link too. Setting the time of change makes an fsync of
 * the file commit it. That needs the inode's lock, which the kernel does not always hold for a folder.
 * The name has changed by now, so a failure is not the caller's.
 */
static void record_name(struct dentry *entry)
{
	struct inode *inode = d_inode(entry);
	struct iattr now = { .ia_valid = ATTR_CTIME, .ia_ctime = current_time(inode) };

	if (S_ISREG(inode->i_mode))
		inode->i_op->setattr(&nop_mnt_idmap, entry, &now);
}

static int safe_rename(struct mnt_idmap *idmap, struct inode *from, struct dentry *old, struct inode *to,
		       struct dentry *new, unsigned int flags)
{
	int error = stock_folder_ops->rename(idmap, from, old, to, new, flags);

	if (!error)
		record_name(old);
	return error;
}

static int safe_link(struct dentry *old, struct inode *folder, struct dentry *new)
{
	int error = stock_folder_ops->link(old, folder, new);

	if (!error)
		record_name(old);
	return error;
}

/*
 * Moved folders
 *
 * The entry of a name has a cluster lock in d_fsdata, by which this node hears that another changes the name. A folder has
 * only one entry. So if another node has renamed a folder that is in use here, a lookup of the new name reuses that entry,
 * with the lock that this node has given up. If the parent differs, OCFS2 crashes. Otherwise it misses the next change.
 *
 * So such an entry always gets a new lock. The module only passes the old one on, and does not look into it.
 */
struct lookup {
	struct list_head link;
	struct task_struct *task;
	struct inode *folder;
	struct dentry *entry;		/* the one that the kernel has made for the name */
	struct dentry *reused;		/* the one that takes its place, or NULL */
	void *old_lock;
};

static LIST_HEAD(lookups);
static DEFINE_RAW_SPINLOCK(lookups_lock);
static DECLARE_WAIT_QUEUE_HEAD(renewals);

/* Whether an entry in this folder is getting a new lock. The caller holds lookups_lock. */
static bool is_renewing(struct inode *folder, struct dentry *only)
{
	struct lookup *lookup;

	list_for_each_entry(lookup, &lookups, link)
		if (lookup->folder == folder && lookup->reused && (!only || lookup->reused == only))
			return true;
	return false;
}

/* Another task takes an entry without a lock for stale, and looks the name up again. It must not attach a second lock. */
static bool begin_lookup(struct lookup *lookup)
{
	bool may_begin;

	raw_spin_lock(&lookups_lock);
	may_begin = !is_renewing(lookup->folder, NULL);
	if (may_begin)
		list_add(&lookup->link, &lookups);
	raw_spin_unlock(&lookups_lock);
	return may_begin;
}

static struct dentry *safe_lookup(struct inode *folder, struct dentry *entry, unsigned int flags)
{
	struct lookup lookup = { .task = current, .folder = folder, .entry = entry };
	struct dentry *found;

	wait_event(renewals, begin_lookup(&lookup));
	found = stock_folder_ops->lookup(folder, entry, flags);
	raw_spin_lock(&lookups_lock);
	list_del(&lookup.link);
	raw_spin_unlock(&lookups_lock);

	if (lookup.reused)
		wake_up_all(&renewals);
	/* OCFS2 frees a lock when its entry loses the inode. The spare entry has none, and nobody can find it any more. */
	if (lookup.old_lock) {
		entry->d_fsdata = lookup.old_lock;
		entry->d_op->d_iput(entry, NULL);
		entry->d_fsdata = NULL;
	}
	return found;
}

/*
 * OCFS2 is about to attach a lock to this entry, and keeps other nodes from changing its folder meanwhile. No rename or
 * deletion on this node can be using a reused entry: the kernel has locked both parents to move it.
 */
static int at_name_lock(struct kprobe *probe, struct pt_regs *regs)
{
	struct dentry *entry = argument(regs, 0);
	struct lookup *lookup;

	raw_spin_lock(&lookups_lock);
	list_for_each_entry(lookup, &lookups, link) {
		if (lookup->task != current)
			continue;
		if (entry != lookup->entry) {
			if (!is_renewing(lookup->folder, entry))
				lookup->old_lock = xchg(&entry->d_fsdata, NULL);
			lookup->reused = entry;
		} else if (d_really_is_negative(entry)) {
			/*
			 * The kernel could not move the old entry. OCFS2 before Linux 7.2 goes on, and would never free the
			 * lock and the inode. Without an inode it does nothing, and returns the kernel's error.
			 */
			set_argument(regs, 1, 0);
		}
	}
	raw_spin_unlock(&lookups_lock);
	return 0;
}

static void adopt_folder(struct inode *folder)
{
	if (READ_ONCE(folder->i_op) == &folder_ops)
		return;

	raw_spin_lock(&copying);
	if (!stock_folder_ops) {
		stock_folder_ops = folder->i_op;
		folder_ops = *stock_folder_ops;
		folder_ops.lookup = safe_lookup;
		folder_ops.rename = safe_rename;
		if (LINUX_VERSION_CODE < KERNEL_VERSION(6, 12, 0))
			folder_ops.link = safe_link;
	}
	raw_spin_unlock(&copying);
	cmpxchg(&folder->i_op, stock_folder_ops, &folder_ops);
}
