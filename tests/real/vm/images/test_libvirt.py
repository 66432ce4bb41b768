"""A live migration by Debian's libvirt, with virtlockd, of a guest that writes to its disk."""

import shlex

import pytest

from tests.real.vm.images import vm
from tests.real.vm.images.image import SECONDS, Image, whole_lines
from tests.real.vm.lab import cache, uml
from tests.real.vm.lab.rig import Rig
from tests.support.stock_guests import everywhere, typed

pytestmark = pytest.mark.apart
START = """
    groupadd -fr kvm; groupadd -fr libvirt-qemu; useradd -r -g libvirt-qemu libvirt-qemu
    printf '10.9.0.1 n1\\n10.9.0.2 n2\\n127.0.0.1 localhost\\n' >/etc/hosts
    # libvirt would take minutes to examine these.
    rm -f /usr/bin/{qemu-system-i386,kvm} /usr/lib/*/libvirt/connection-driver/*_{nodedev,nwfilter,interface,network}.so
    cd /etc/libvirt
    printf '%s\\n' listen_tls=0 listen_tcp=1 'auth_'{tcp,unix_rw}'="none"' >libvirtd.conf
    echo "host_uuid=\\"$(cat /proc/sys/kernel/random/uuid)\\"" >>libvirtd.conf
    printf '%s\\n' 'lock_manager="lockd"' 'user="root"' seccomp_sandbox=0 'cgroup_controllers=[]' 'namespaces=[]' \\
        'stdio_handler="file"' >qemu.conf
    virtlockd --daemon; libvirtd --daemon --listen
"""
# Before version 9.0, QEMU without KVM can miss a guest's last changes of its memory during a migration (fixed by its
# commit 03bfc2188f06). That needs a memory size that is a multiple of 256 KiB, and libvirt rounds to whole MiB.
EMULATOR = f"""#!/bin/bash
exec qemu-system-x86_64 "${{@/{16384 << 10}/{16392 << 10}}}" -m 16392k
"""
DOMAIN = """<domain type="qemu">
  <name>shop</name><uuid>00000000-0000-4000-8000-000000000001</uuid><memory unit="MiB">16</memory>
  <os><type arch="x86_64" machine="pc">hvm</type><kernel>{kernel}</kernel></os>
  <features><tcg><tb-cache unit="MiB">8</tb-cache></tcg></features>
  <devices>
    <emulator>/usr/bin/qemu-unaligned</emulator>
    <disk type="file">
      <driver name="qemu" type="qcow2" cache="writeback" queue_size="1024"/><source file="{image}"/>
      <target dev="vda" bus="virtio"/><address type="pci" slot="4"/>
    </disk>
    <serial type="file">
      <source path="/out/shop.ledger"/><target type="isa-debug"/><address type="isa" iobase="0xe9"/>
    </serial>
    <controller type="usb" model="none"/><memballoon model="none"/>
  </devices>
</domain>"""


@pytest.mark.parametrize("suite", ["bookworm", uml.STABLE])
def test_a_guest_migrates_while_it_writes_and_cannot_be_started_twice(boot, tmp_path, suite):
    """test_kernels.py migrates guests on later kernels."""
    packages = cache.lacking("libvirt-daemon-system", "libvirt-clients")
    cluster = boot(Rig(suite=suite, packages=tuple(packages)))
    cluster.mount_all()
    image = Image.new("/mnt/0/shop", "qcow2", 8)
    image.create(cluster.guests[1])
    domain = shlex.quote(DOMAIN.format(kernel=vm.kernel(), image=image.path))
    everywhere(cluster, f"cd /usr/bin; echo {shlex.quote(EMULATOR)} >qemu-unaligned; chmod +x qemu-unaligned")
    everywhere(cluster, f"{START} echo {domain} >/run/shop.xml; virsh define /run/shop.xml")
    first, second = (cluster.guests[node].out / "shop.ledger" for node in (1, 2))

    def await_flushes(ledger):
        cluster.until("the guest writes", lambda: sum(it.startswith("F") for it in whole_lines(ledger)) > 20, SECONDS)

    typed(cluster, 1, "virsh start shop")
    await_flushes(first)
    assert "lock" in typed(cluster, 2, "virsh start shop", fails=True)
    typed(cluster, 1, "virsh migrate --live shop qemu+tcp://n2/system")
    await_flushes(second)
    typed(cluster, 2, "virsh destroy shop")

    ledger = tmp_path / "ledger"
    ledger.write_text(first.read_text() + second.read_text())
    image.add_ledger(ledger)
    assert [line for line in whole_lines(ledger) if line.startswith("E")] == []
    assert image.damage(cluster.guests[1]) == []
    assert image.flushed > 300
