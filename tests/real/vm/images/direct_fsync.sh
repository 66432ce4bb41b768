#!/bin/sh
# OCFS2's fsync does not commit a direct write into a hole. docs/internals/ocfs2-faults.md has the cause.
#
#     sh direct_fsync.sh [buffered]        as root, with ocfs2-tools
#
# It makes a local volume in a temporary file. A copy of that file is what a power loss would leave.
# The exit code is 1 if the copy lacks the write, and 2 if something else fails.
set -eu
work=$(mktemp -d)
result=2
trap 'umount "$work/mnt" || true; rm -rf --one-file-system "$work"; exit $result' EXIT
cd "$work"
mkdir mnt
truncate -s 64M disk
# mkfs needs direct I/O, which the temporary directory may not have.
loop=$(losetup --find --show disk)
mkfs.ocfs2 -q -F -M local -b 4096 -J size=4M "$loop" >/dev/null
losetup --detach "$loop"
head -c 64K /dev/urandom >data

# The periodic commit, every 5 s by default, would close the window on a slow machine.
mount -o loop,barrier=1,commit=600 disk mnt
truncate -s 16M mnt/file
sync mnt/file
[ "${1-}" = buffered ] && how= || how=oflag=direct
dd if=data of=mnt/file bs=64K seek=16 conv=notrunc,fsync status=none $how
cp --sparse=always disk after-power-loss
umount mnt

mount -o loop after-power-loss mnt
cmp -n 64K data mnt/file 0 1M && result=0 || result=$?
