"""`ocfs2_ctl setup volume` on two real kernels, with the DLM's lock and the real mkfs. systemd is a stand-in.

The rows have systemd too, but take many times as long.
"""

import shlex
import sys
from pathlib import Path

import pytest

from tests.real.vm.lab.stock import Rig, stock
from tests.support.stock_guests import LVMLOCKD, PACKAGES, everywhere, typed

pytestmark = pytest.mark.apart
SETUP = "ours ocfs2_ctl setup volume --yes"
PROGRAMS = {
    "systemctl": """case $1 in
        show) echo loaded ;;
        start) mkdir -p $2; mount $(findmnt --fstab -rn --evaluate -o SOURCE $2) $2 ;;
        esac""",
    "udevadm": "",
    "mkfs.ocfs2": 'touch /out/formatting; until [ -e /run/go ]; do sleep 0.2; done; exec /usr/sbin/mkfs.ocfs2 "$@"',
}


@pytest.fixture(scope="module")
def cluster():
    rig = Rig(suite="", blank=2, megabytes=128, packages=PACKAGES)
    with stock(rig) as made:
        for name, body in PROGRAMS.items():
            file, text = f"/usr/local/sbin/{name}", shlex.quote(f"#!/bin/sh\n{body}")
            everywhere(made, f"echo {text} >{file}; chmod +x {file}; : >/etc/fstab")
        yield made


def test_of_two_nodes_only_one_formats_and_both_mount(cluster):
    first = cluster.begin(1, f"bash -c '{SETUP} --format /dev/vdb /srv/vm; echo ended with $?'", "setup")
    formatting = first.with_name("formatting")
    cluster.until("n1 formats", lambda: formatting.exists() or (first.exists() and "ended with" in first.read_text()))
    assert formatting.exists(), first.read_text()
    direct = SETUP.replace("ours ", f"{Path(sys.executable).parent}/")  # the manager prints nothing before the end
    second = cluster.begin(2, f"bash -c '{direct} --format /dev/vdb /srv/vm; echo ended with $?'", "setup")
    cluster.until("n2 waits", lambda: second.exists() and "Waiting for n1" in second.read_text())
    typed(cluster, 1, "touch /run/go")
    cluster.until("n1 has ended", lambda: "ended with" in first.read_text())
    assert "ended with 0" in first.read_text(), first.read_text()
    cluster.until("n2 has ended", lambda: "ended with" in second.read_text())
    assert "ended with 0" in second.read_text(), second.read_text()
    typed(cluster, 2, "echo n2 >/srv/vm/file")
    assert typed(cluster, 1, "cat /srv/vm/file; ls /sys/kernel/dlm | wc -l").split() == ["n2", "1"]
    assert "Nothing needs to change" in typed(cluster, 1, f"{SETUP} --format /dev/vdb /srv/vm")


def test_gfs2_is_made_on_a_shared_logical_volume_and_its_physical_volume_is_refused(cluster):
    everywhere(cluster, LVMLOCKD)
    typed(cluster, 1, "vgcreate --shared my-vg /dev/vdc; lvcreate -y -L 100M -n web my-vg")
    assert "is in use by /dev/mapper/my--vg-web" in typed(cluster, 1, f"{SETUP} --format /dev/vdc /srv/a", fails=True)
    typed(cluster, 1, f"{SETUP} --format --cache-survives --type gfs2 /dev/my-vg/web /srv/web; echo n1 >/srv/web/file")
    typed(cluster, 2, f"vgchange --lock-start my-vg; vgchange -asy my-vg; {SETUP} /dev/my-vg/web /srv/web")
    assert typed(cluster, 2, "cat /srv/web/file") == "n1\n"
    everywhere(cluster, "umount /srv/web /srv/vm; vgchange -an my-vg; vgchange --lock-stop my-vg")
