# Read by init.sh in a guest that is to be saved (warm.py). PYTHON, SOURCE, KERNEL, MODULES and MAPPED are set before.
mount -t 9p -o trans=virtio,version=9p2000.L,ro,cache=loose,msize=262144 host /host
mount --bind /proc /host/proc
mount --bind /dev /host/dev
for file in $MAPPED; do
  mkdir -p "/held${file%/*}"
  cp "/host$file" "/held$file"
  mount --bind "/held$file" "/host$file"
done
busybox chroot /host /sbin/modprobe -d "$KERNEL" -a $MODULES
busybox mkfifo /warm
busybox env -i PYTHONPATH="$SOURCE" /bin/busybox chroot /host "$PYTHON" -m tests.real.vm.lab.sleeper >/warm &
{
  read -r _ || exit
  umount -l /host
  echo 'vm: warm'
  read -r _
} </warm
