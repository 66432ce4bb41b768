#!/bin/sh
# The first program of a machine with a disk of its own: lays on it what the machine was given, and starts systemd.
export PATH=/bin
mount -t devtmpfs dev /dev
while read -r module; do insmod "/modules/$module"; done </modules/order
mount -t ext4 /dev/vda /new || echo 'vm: no root'
if [ -d /given ]; then cp -a /given/. /new/; fi
mount --move /dev /new/dev
exec switch_root /new /sbin/init </new/dev/console >/new/dev/console 2>&1
