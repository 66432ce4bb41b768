/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The direct I/O of ocfs2_safe_writes. Only that module includes this.
 *
 * A first write is one into a hole or into preallocated space. OCFS2 leaves its clusters marked as unwritten until the
 * data has arrived, so after a refusal they read as zeroes. Many are on their way together, with these rules:
 * - The rest of a cluster is zeroed on the disk before the cluster is marked as written.
 * - Any other write into such a cluster waits until then, because it would be acknowledged but not be readable.
 * - The next fsync commits the journal.
 */
#include <linux/bio.h>
#include <linux/blkdev.h>
#include <linux/buffer_head.h>
#include <linux/falloc.h>
#include <linux/pagemap.h>
#include <linux/uio.h>
#include <linux/version.h>
#include <linux/wait_bit.h>

#if LINUX_VERSION_CODE < KERNEL_VERSION(6, 3, 0)
#define __blockdev_direct_IO(iocb, inode, disk, iter, get_block, end_io, flags) \
	__blockdev_direct_IO(iocb, inode, disk, iter, get_block, end_io, NULL, flags)
#endif

/* Once OCFS2 uses iomap, a kernel may lack __blockdev_direct_IO. The compiler must then drop its caller. */
#define HAS_OLD_DIRECT_IO (LINUX_VERSION_CODE < KERNEL_VERSION(6, 3, 0) || IS_ENABLED(CONFIG_LEGACY_DIRECT_IO))

/* The types of the first and fifth argument of write_begin. */
#if LINUX_VERSION_CODE < KERNEL_VERSION(6, 17, 0)
typedef struct file write_origin;
#else
typedef const struct kiocb write_origin;
#endif
#if LINUX_VERSION_CODE < KERNEL_VERSION(6, 12, 0)
typedef struct page write_buffer;
#else
typedef struct folio write_buffer;
#endif

/* OCFS2's own functions. */
static ssize_t (*stock_read)(struct kiocb *, struct iov_iter *);
static long (*stock_fallocate)(struct file *, int, loff_t, loff_t);
static ssize_t (*stock_direct_io)(struct kiocb *, struct iov_iter *);
static typeof_member(struct address_space_operations, write_begin) stock_write_begin;
static get_block_t *stock_get_block, *stock_allocate;
static dio_iodone_t *stock_end_io;

/*
 * These two are equal, and serve as one bit of state for each inode, which a probe can set. It has the second from when
 * its data gets other clusters until its next direct write.
 */
static struct address_space_operations settled_ops, moved_ops;

/* What the module knows about a file that gets direct writes. */
struct notes {
	struct times times;		/* first, because it is freed as that */
	unsigned int cluster_size;	/* 0 until its first write */
	struct flight *starting;	/* under the inode's lock */
	atomic_long_t changes;		/* counts those of its extents that OCFS2's fsync would not commit */
	atomic_long_t committed;	/* how many of them fsync has committed */
	tid_t times_transaction;	/* the one in which its times were stored last */

	spinlock_t lock;		/* for the rest, and the flights; interrupts take it too */
	wait_queue_head_t waiters;
	struct list_head flights;
	unsigned int mmap_blockers;
	loff_t reach;			/* no direct read or write has gone beyond it */
	struct list_head reservations;
	struct reservation *draining;	/* the one that waits for all direct I/O, or NULL */
	unsigned long drained;		/* how many have done that */
};

/* A first write that is on its way. */
struct flight {
	struct list_head link;
	struct notes *notes;
	struct kiocb *iocb;
	loff_t start, end;
	unsigned int zeroing;		/* how many requests with zeroes are on their way */
	int error;			/* of those */
	bool is_asynchronous;
};

/* A task in fallocate. */
struct reservation {
	struct list_head link;
	struct task_struct *task;
	loff_t start, end;
	bool punches;
};

/* How many first writes are on their way without their inode's lock, and how many tasks forbid that. */
static atomic_t asynchronous_flights, flight_bans;

static struct times *new_times(struct inode *inode)
{
	struct notes *notes = kzalloc(sizeof(*notes), GFP_NOFS | __GFP_NOFAIL);

	spin_lock_init(&notes->lock);
	init_waitqueue_head(&notes->waiters);
	INIT_LIST_HEAD(&notes->flights);
	INIT_LIST_HEAD(&notes->reservations);
	notes->reach = i_size_read(inode);
	return &notes->times;
}

/* NULL if the file has had no direct write. */
static struct notes *notes_of(struct inode *inode)
{
	return container_of(times_of(inode), struct notes, times);
}

/* Mappings */

/*
 * A page fault allocates clusters and changes the inode without the inode's lock, and cannot be made to wait. So this
 * returns whether the file has no writable mapping, and then keeps new ones waiting until allow_mmap. The caller must not
 * touch a program's memory meanwhile.
 */
static bool block_mmap(struct notes *notes)
{
	bool is_unmapped;

	spin_lock_irq(&notes->lock);
	is_unmapped = !mapping_writably_mapped(notes->times.inode->i_mapping);
	notes->mmap_blockers += is_unmapped;
	spin_unlock_irq(&notes->lock);
	return is_unmapped;
}

static void allow_mmap(struct notes *notes)
{
	unsigned long flags;

	spin_lock_irqsave(&notes->lock, flags);
	notes->mmap_blockers--;
	wake_up_all(&notes->waiters);
	spin_unlock_irqrestore(&notes->lock, flags);
}

/* The kernel has counted a writable mapping by now, so no further blocker comes. */
static void await_mmap_blockers(struct inode *inode)
{
	struct notes *notes = notes_of(inode);

	if (!notes || !mapping_writably_mapped(inode->i_mapping))
		return;
	spin_lock_irq(&notes->lock);
	wait_event_lock_irq(notes->waiters, !notes->mmap_blockers, notes->lock);
	spin_unlock_irq(&notes->lock);
}

/* Reads */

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

/* First writes */

static void end_zeroes(struct bio *bio)
{
	struct flight *flight = bio->bi_private;
	struct notes *notes = flight->notes;
	unsigned long flags;

	spin_lock_irqsave(&notes->lock, flags);
	if (bio->bi_status)
		flight->error = blk_status_to_errno(bio->bi_status);
	flight->zeroing--;
	wake_up_all(&notes->waiters);
	spin_unlock_irqrestore(&notes->lock, flags);
	bio_put(bio);
}

static void end_zeroes_and_allow_mmap(struct bio *bio)
{
	struct flight *flight = bio->bi_private;

	allow_mmap(flight->notes);
	end_zeroes(bio);
}

/* The largest cluster fits into one request. Its flags are those of the data, so that the disk's queue can merge them. */
static void write_zeroes(struct flight *flight, sector_t block, unsigned int bytes, bool blocks_mmap)
{
	struct notes *notes = flight->notes;
	struct inode *inode = notes->times.inode;
	struct block_device *disk = inode->i_sb->s_bdev;
	struct bio *bio;

	if (!bytes)
		return;
	clean_bdev_aliases(disk, block, bytes >> inode->i_blkbits);
	bio = bio_alloc(disk, DIV_ROUND_UP(bytes, PAGE_SIZE), REQ_OP_WRITE | REQ_SYNC | REQ_IDLE, GFP_NOFS);
	bio->bi_iter.bi_sector = block << (inode->i_blkbits - SECTOR_SHIFT);
	bio->bi_end_io = blocks_mmap ? end_zeroes_and_allow_mmap : end_zeroes;
	bio->bi_private = flight;
	while (bytes) {
		unsigned int part = min_t(unsigned int, bytes, PAGE_SIZE);

		__bio_add_page(bio, ZERO_PAGE(0), part, 0);
		bytes -= part;
	}

	spin_lock_irq(&notes->lock);
	flight->zeroing++;
	notes->mmap_blockers += blocks_mmap;
	spin_unlock_irq(&notes->lock);
	submit_bio(bio);
}

/*
 * OCFS2 zeroes the rest of a new cluster in the page cache, and marks the cluster as written even if the disk refuses
 * those pages. It also skips the rest of the write's own pages, where blocks are smaller. So it is told that the write
 * covers a whole unit, of which this zeroes the rest. That unit is the cluster. In a mapped file it is only the page,
 * because the zeroes could overtake what a page fault writes.
 */
static int allocate_unit(struct flight *flight, sector_t block, struct buffer_head *extent, bool blocks_mmap)
{
	struct inode *inode = flight->notes->times.inode;
	loff_t cluster = flight->notes->cluster_size;
	loff_t unit = blocks_mmap ? cluster : min_t(loff_t, cluster, PAGE_SIZE);
	unsigned int bits = inode->i_blkbits;
	loff_t start = (loff_t)block << bits;
	loff_t end = min_t(loff_t, start + extent->b_size, round_up(start + 1, cluster));
	loff_t unit_start = round_down(start, unit), unit_end = round_up(end, unit);
	loff_t file_end = round_up(i_size_read(inode), (loff_t)i_blocksize(inode));
	sector_t first;
	int error;

	extent->b_size = min(unit_end, file_end) - unit_start;
	error = stock_allocate(inode, unit_start >> bits, extent, 1);
	if (error)
		return error;

	first = extent->b_blocknr;
	if (buffer_new(extent)) {
		write_zeroes(flight, first, start - unit_start, blocks_mmap);
		write_zeroes(flight, first + ((end - unit_start) >> bits), unit_end - end, blocks_mmap);
	}
	extent->b_blocknr = first + ((start - unit_start) >> bits);
	extent->b_size = end - start;
	/* end_first_write can sleep, even if a page fault has allocated all clusters meanwhile. */
	set_buffer_defer_completion(extent);
	return 0;
}

static int get_zeroed_block(struct inode *inode, sector_t block, struct buffer_head *extent, int create)
{
	struct notes *notes = notes_of(inode);
	bool blocks_mmap = block_mmap(notes);
	int error;

	/*
	 * Older kernels put the zeroes for the other pages of a cluster into the wrong blocks, if those are smaller than
	 * a page. With this result, the kernel sends the rest of the write through the page cache.
	 */
	if (LINUX_VERSION_CODE < KERNEL_VERSION(6, 12, 0) && !blocks_mmap && i_blocksize(inode) < PAGE_SIZE)
		return -ENOTBLK;

	error = allocate_unit(notes->starting, block, extent, blocks_mmap);
	if (blocks_mmap)
		allow_mmap(notes);
	return error;
}

static struct flight *find_flight(struct notes *notes, struct kiocb *iocb)
{
	struct flight *flight, *found = NULL;

	spin_lock_irq(&notes->lock);
	list_for_each_entry(flight, &notes->flights, link) {
		if (flight->iocb == iocb) {
			found = flight;
			break;
		}
	}
	spin_unlock_irq(&notes->lock);
	return found;
}

static void end_asynchronous_flight(void)
{
	if (atomic_dec_and_test(&asynchronous_flights))
		wake_up_var(&asynchronous_flights);
}

/* Returns whether the write may go on without its inode's lock. */
static bool begin_asynchronous_flight(void)
{
	atomic_inc(&asynchronous_flights);
	smp_mb__after_atomic();
	if (!atomic_read(&flight_bans))
		return true;
	end_asynchronous_flight();
	return false;
}

static void remove_flight(struct flight *flight)
{
	struct notes *notes = flight->notes;

	spin_lock_irq(&notes->lock);
	list_del(&flight->link);
	wake_up_all(&notes->waiters);
	spin_unlock_irq(&notes->lock);
	if (flight->is_asynchronous)
		end_asynchronous_flight();
	kfree(flight);
}

/* OCFS2 marks all clusters of the write as written, unless it is told of an error. */
static int end_first_write(struct kiocb *iocb, loff_t start, ssize_t bytes, void *private)
{
	struct notes *notes = notes_of(file_inode(iocb->ki_filp));
	struct flight *flight = find_flight(notes, iocb);
	int error, marking_error;

	spin_lock_irq(&notes->lock);
	wait_event_lock_irq(notes->waiters, !flight->zeroing, notes->lock);
	spin_unlock_irq(&notes->lock);

	error = bytes < 0 ? bytes : flight->error;
	marking_error = stock_end_io(iocb, start, error ?: bytes, private);
	atomic_long_inc(&notes->changes);
	remove_flight(flight);
	return error ?: marking_error;
}

/* OCFS2 reports the size of its clusters as that of its blocks. */
static int learn_cluster_size(struct notes *notes, struct file *file)
{
	struct path path = { .mnt = file->f_path.mnt, .dentry = file_dentry(file) };
	struct kstat status = { };
	int error = file_inode(file)->i_op->getattr(&nop_mnt_idmap, &path, &status, STATX_SIZE, 0);

	if (!error)
		notes->cluster_size = status.blksize;
	return error;
}

static ssize_t first_write(struct notes *notes, struct kiocb *iocb, struct iov_iter *from)
{
	struct inode *inode = file_inode(iocb->ki_filp);
	typeof(iocb->ki_complete) complete = iocb->ki_complete;
	struct flight *flight;
	ssize_t bytes;
	int error;

	if (iocb->ki_flags & IOCB_NOWAIT)
		return -EAGAIN;
	error = notes->cluster_size ? 0 : learn_cluster_size(notes, iocb->ki_filp);
	if (error)
		return error;
	flight = kzalloc(sizeof(*flight), GFP_NOFS | __GFP_NOFAIL);
	flight->notes = notes;
	flight->iocb = iocb;
	flight->start = iocb->ki_pos;
	flight->end = iocb->ki_pos + iov_iter_count(from);
	flight->is_asynchronous = complete && begin_asynchronous_flight();
	if (!flight->is_asynchronous)
		iocb->ki_complete = NULL;

	spin_lock_irq(&notes->lock);
	list_add_tail(&flight->link, &notes->flights);
	spin_unlock_irq(&notes->lock);
	notes->starting = flight;
	bytes = __blockdev_direct_IO(iocb, inode, inode->i_sb->s_bdev, from, get_zeroed_block, end_first_write, 0);
	/* The request and its flight may be freed by now. */
	if (bytes == -EIOCBQUEUED)
		return bytes;

	iocb->ki_complete = complete;
	/* It is still there if the kernel has rejected the request at once. */
	flight = find_flight(notes, iocb);
	if (flight)
		remove_flight(flight);

	/*
	 * The rw lock ended with the write, so another node may have truncated the file since. The kernel would then
	 * extend it in memory only. So it has to repeat the write through the page cache.
	 */
	return bytes > 0 && iocb->ki_pos + bytes > i_size_read(inode) ? 0 : bytes;
}

/* Whether a first write is on its way into a cluster of these bytes. The caller holds the lock of the notes. */
static bool has_flight(struct notes *notes, loff_t start, loff_t end)
{
	loff_t cluster = notes->cluster_size;
	struct flight *flight;

	list_for_each_entry(flight, &notes->flights, link)
		if (start < round_up(flight->end, cluster) && round_down(flight->start, cluster) < end)
			return true;
	return false;
}

/* The caller holds the inode's lock, so no flight begins meanwhile. None needs that lock to end. */
static int await_flights(struct notes *notes, loff_t start, loff_t end, bool may_wait)
{
	int error = 0;

	spin_lock_irq(&notes->lock);
	if (may_wait)
		wait_event_lock_irq(notes->waiters, !has_flight(notes, start, end), notes->lock);
	else if (has_flight(notes, start, end))
		error = -EAGAIN;
	spin_unlock_irq(&notes->lock);
	return error;
}

/* A write beyond the end also zeroes the rest of the last cluster, but only if that is marked as written. */
static int safe_write_begin(write_origin *origin, struct address_space *mapping, loff_t start, unsigned int size,
			    write_buffer **buffer, void **private)
{
	struct notes *notes = notes_of(mapping->host);

	if (notes)
		await_flights(notes, min(start, i_size_read(mapping->host)), start + size, true);
	return stock_write_begin(origin, mapping, start, size, buffer, private);
}

/*
 * fallocate
 *
 * OCFS2 takes the inode's lock, and then waits until the file has no direct I/O. For each new cluster of a qcow2 image,
 * QEMU punches a hole at the end of the file and preallocates it. So its first writes would go one at a time.
 */

static void note_reach(struct notes *notes, loff_t end)
{
	if (!notes || end <= READ_ONCE(notes->reach))
		return;
	spin_lock_irq(&notes->lock);
	notes->reach = max(notes->reach, end);
	spin_unlock_irq(&notes->lock);
}

/* Preallocation frees nothing. Either kind zeroes the rest of the last cluster, but only if that is marked as written. */
static bool meets_direct_io(struct notes *notes, struct reservation *reservation)
{
	loff_t cluster = notes->cluster_size;

	if (!cluster || (reservation->punches && round_down(reservation->start, cluster) < notes->reach))
		return true;
	return has_flight(notes, min(reservation->start, i_size_read(notes->times.inode)), reservation->end);
}

/* A task has the inode's lock, and is about to wait. If it need not, it is given an inode without any I/O. */
static void choose_wait(struct notes *notes, struct pt_regs *regs)
{
	static struct inode idle;
	struct reservation *reservation;
	unsigned long flags;

	spin_lock_irqsave(&notes->lock, flags);
	list_for_each_entry(reservation, &notes->reservations, link) {
		if (reservation->task != current)
			continue;
		if (meets_direct_io(notes, reservation))
			notes->draining = reservation;
		else
			set_argument(regs, 0, (unsigned long)&idle);
	}
	spin_unlock_irqrestore(&notes->lock, flags);
}

static long fallocate_beside_direct_io(struct file *file, int mode, loff_t start, loff_t size)
{
	struct notes *notes = notes_of(file_inode(file));
	struct reservation reservation = {
		.task = current, .start = start, .end = start + size, .punches = mode & ~FALLOC_FL_KEEP_SIZE
	};
	long error;

	if (!notes)
		return stock_fallocate(file, mode, start, size);

	spin_lock_irq(&notes->lock);
	list_add(&reservation.link, &notes->reservations);
	spin_unlock_irq(&notes->lock);

	error = stock_fallocate(file, mode, start, size);

	spin_lock_irq(&notes->lock);
	list_del(&reservation.link);
	if (notes->draining == &reservation) {
		notes->draining = NULL;
		notes->drained++;
		wake_up_all(&notes->waiters);
	}
	spin_unlock_irq(&notes->lock);
	return error;
}

/* A direct read takes no lock of the inode. So a guest that keeps reading would hold up its discard, and all its writes. */
static ssize_t safe_read(struct kiocb *iocb, struct iov_iter *to)
{
	struct notes *notes = notes_of(file_inode(iocb->ki_filp));
	unsigned long drained;

	if ((iocb->ki_flags & IOCB_DIRECT) && notes && READ_ONCE(notes->draining)) {
		if (iocb->ki_flags & IOCB_NOWAIT)
			return -EAGAIN;
		spin_lock_irq(&notes->lock);
		drained = notes->drained;
		wait_event_lock_irq(notes->waiters, !notes->draining || notes->drained != drained, notes->lock);
		spin_unlock_irq(&notes->lock);
	}
	return stock_read(iocb, to);
}

/* The choice of a path */

/* A file whose data is in its inode has no extents. OCFS2 logs an error if it is asked for one. */
static bool may_be_inline(struct inode *inode)
{
	return !inode->i_blocks && i_size_read(inode) < i_blocksize(inode);
}

/* Whether this is a write for write_beyond_end. One that begins within the file could fill a hole. */
static bool is_asynchronous_growth(struct kiocb *iocb, struct iov_iter *iter)
{
	struct file *file = iocb->ki_filp;

	return iov_iter_rw(iter) == WRITE && !is_sync_kiocb(iocb) && !(iocb->ki_flags & IOCB_APPEND) &&
	       iocb->ki_pos >= i_size_read(file_inode(file)) && file->f_op->write_iter == safe_write;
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
 * For a write, OCFS2 calls this with the inode's lock and its cluster-wide rw lock. So neither this node nor another can
 * truncate the file or punch a hole meanwhile. If the result is 0, the kernel uses the page cache instead. If it is
 * -ENOTBLK, safe_write does that.
 */
static ssize_t safe_direct_io(struct kiocb *iocb, struct iov_iter *iter)
{
	struct inode *inode = file_inode(iocb->ki_filp);
	loff_t start = iocb->ki_pos, end = start + iov_iter_count(iter);
	bool has_moved, overwrites;
	struct notes *notes;
	int error;

	/* OCFS2 does the same, unless the volume has the feature append-dio. With that, a growing file loses writes. */
	if (end > i_size_read(inode) || may_be_inline(inode))
		return is_asynchronous_growth(iocb, iter) ? -ENOTBLK : 0;

	if (iov_iter_rw(iter) == READ) {
		note_reach(notes_of(inode), end);
		return __blockdev_direct_IO(iocb, inode, inode->i_sb->s_bdev, iter, get_flushed_block, stock_end_io, 0);
	}

	notes = container_of(get_times(inode), struct notes, times);
	note_reach(notes, end);
	error = await_flights(notes, start, end, !(iocb->ki_flags & IOCB_NOWAIT));
	if (error)
		return error;

	/* Looking up the extents waits for a move that a page fault has begun. So it is counted only afterwards. */
	has_moved = READ_ONCE(inode->i_mapping->a_ops) == &moved_ops;
	if (has_moved)
		WRITE_ONCE(inode->i_mapping->a_ops, &settled_ops);
	overwrites = is_overwrite(inode, start, end);
	if (has_moved)
		atomic_long_inc(&notes->changes);
	if (!overwrites)
		return first_write(notes, iocb, iter);

	/* Before Linux 7.1 this flag reaches the disk's queue. multipath refuses it, and the write fails with EIO. */
	iocb->ki_flags &= ~IOCB_NOWAIT;
	return stock_direct_io(iocb, iter);
}
