#!/bin/busybox sh
# The first program of a User-Mode Linux guest, on the host's root (read-only): puts that under a layer of memory or of
# its own disk, and goes there. OUT, MODULES, TREE and OWN, that disk's minor number, come from the kernel's command line.
set -e
b=/bin/busybox
$b mount -t tmpfs -o size=60% tmpfs /mnt
$b mkdir /mnt/host /mnt/tree /mnt/own /mnt/new
if [ -n "$OWN" ]; then
  $b mknod /mnt/disk b 98 "$OWN"
  $b mount -t ext4 /mnt/disk /mnt/own
fi
$b mkdir -p /mnt/own/upper /mnt/own/work
$b mount -t hostfs -o ro none /mnt/host
[ -z "$TREE" ] || $b mount -t hostfs -o "ro,$TREE" none /mnt/tree
$b insmod "$MODULES/kernel/fs/overlayfs/overlay.ko"
$b mount -t overlay -o lowerdir=/mnt/host:/mnt/tree,upperdir=/mnt/own/upper,workdir=/mnt/own/work overlay /mnt/new
cd /mnt/new
$b mount -t proc proc proc
$b mount -t sysfs sys sys
$b mount -t devtmpfs dev dev
$b mkdir -p out dev/pts dev/shm
$b mount -t tmpfs tmpfs run
$b mount -t tmpfs tmpfs dev/shm
$b mount -t devpts devpts dev/pts
$b mount -t hostfs -o "$OUT" none out
$b mount --move . /
exec $b chroot . /bin/sh /out/begin.sh
