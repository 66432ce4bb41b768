#!/bin/sh
# The first program of the guest of test_linux_guest.py. It lists the files on its disk, and then saves more for ever.
# $life comes from the kernel's command line.
/bin/busybox --install -s /bin
trap 'echo LISTED; echo FAILED; sleep 999' EXIT
set -e
mount -t devtmpfs dev /dev
mount -t sysfs sys /sys
for module in $(cat /modules/order); do insmod "/modules/$module"; done
until [ -b /dev/sda ]; do sleep 0.2; done
echo
echo "FUA $(cat /sys/block/sda/queue/fua)"
mount -t ext4 -o discard /dev/sda /new
cd /new
md5sum file-* | sed 's/^/HAS /'
echo LISTED
count=0
while true; do
  count=$((count + 1))
  # Its former blocks are discarded, and later files reuse them.
  dd if=/bin/busybox of=scratch bs=256k count=1 conv=fsync 2>/dev/null
  echo "DISCARDS $(awk '{print $12}' /sys/block/sda/stat)"
  head -c $((RANDOM * 3 + 1)) /dev/urandom >/data
  sum=$(md5sum </data)
  dd if=/data of="file-$life-$count" bs=128k conv=fsync 2>/dev/null
  echo "SAVED ${sum%-}file-$life-$count"
done
