"""`ocfs2_ctl check` on the stock kernel, in one boot: provoked faults are named, and mounts keep working."""

import json
import re
import shlex

import pytest

from libo2cb.ctl.check.volumes import FSTAB_OPTIONS
from tests.real.vm.lab.corosync import NAME, O2CB
from tests.real.vm.lab.rig import emulated
from tests.real.vm.lab.stock import THEIRS, stock
from tests.support.old_configuration import CONF
from tests.support.stock_guests import CONNECTIONS, NFT

pytestmark = pytest.mark.apart

CIB = '<cib><clone id="c"><primitive id="dlm" class="ocf" provider="pacemaker" type="controld"/></clone></cib>'


def firewall(hook, verdict):
    rules = f"table ip t {{ chain c {{ type filter hook {hook} priority 0; tcp dport 7777 {verdict}; }}; }}"
    return f"modprobe -a nf_tables nft_reject_ipv4; nft '{rules}'"


def fstab(*sources, options=FSTAB_OPTIONS):
    entries = " ".join(f"{source} /mnt/{number}" for number, source in enumerate(sources))
    return f"printf '%s %s ocfs2 {options} 0 0\\n' {entries} >/etc/fstab"


def relabel(stack, cluster):
    return f"yes | o2cluster --update={stack},{cluster},none /dev/vdb"


FAULTS = (  # the command that causes it on n1, its message, and the repair; None for the command that the check prints
    ("rmmod ocfs2_stack_user", "kernel: not loaded: ocfs2_stack_user", None),
    ("rm /dev/dlm-control", "devices: /dev/dlm-control is missing", None),
    ("chmod 666 /dev/dlm-monitor", "devices: every user can open", "chmod 600 /dev/dlm-monitor"),
    ("rm /dev/misc", "devices: /dev/misc/dlm-control is missing", "ln -s . /dev/misc"),
    (
        "mkdir /sys/kernel/config/cluster/old",
        "stacks: the o2cb stack has cluster old",
        "rmdir /sys/kernel/config/cluster/old",
    ),
    (
        "echo O2CB_ENABLED=true >/etc/default/o2cb; mkdir -p /etc/systemd/system/a.wants; ln -s x $_/o2cb.service",
        "stacks: the service o2cb is enabled",
        "rm /etc/default/o2cb",
    ),
    (
        f"mkdir -p /var/lib/pacemaker/cib; echo '{CIB}' >$_/cib.xml",
        "stacks: Pacemaker has the DLM resource dlm",
        "rm -r /var/lib/pacemaker",
    ),
    (firewall("input", "drop"), "ports: n2 cannot reach n1", "nft flush ruleset"),
    (firewall("input", "reject with tcp reset"), "ports: n2 cannot reach n1", "nft flush ruleset"),
    (firewall("output", "reject with tcp reset"), "ports: n1 cannot reach n2", "nft flush ruleset"),
    (fstab("LABEL=gone"), "fstab: .* no device here has LABEL=gone", "true"),
    (fstab("LABEL=vol0", options="defaults"), "fstab: .* would not wait", fstab("LABEL=vol0", "/dev/vdb")),
    (relabel("cman", "other"), "volumes: .* belongs to cluster other", "true"),
    (relabel("pcmk", NAME), "volumes: .* one stack at a time", relabel("cman", NAME)),
)


def wrong(cluster, number=1):
    """The failed checks, each with its remedy. That the volumes of fstab are not mounted is intended here."""
    done = cluster.run(number, "ours ocfs2_hb_ctl --check --json")
    assert done.code in {0, 2}, done.out
    lines = [line for line in json.loads(done.out)["lines"] if line["grade"] in {"wrong", "skipped"}]
    print(f"{done.seconds:.1f} s", *lines, sep="\n")
    assert done.code == (2 if lines else 0)
    return {f"{line['topic']}: {line['what']}": line["do"] for line in lines if line["topic"] != "mounts"}


@pytest.mark.usefixtures("vms")
def test_faults_are_named_and_live_mounts_are_not_disturbed():
    with stock(emulated("nftables", volumes=2, label="cman", megabytes=128, slots=2, token=20_000)) as cluster:
        cluster.install(1, *NFT, *THEIRS)
        cluster.run(1, "rm -f /etc/fstab").check()
        assert wrong(cluster) == {}

        missed = []
        for make, pattern, repair in FAULTS:
            made, found = cluster.run(1, make), wrong(cluster)
            topics = {line.partition(":")[0] for line in found}
            if len(topics) != 1 or not re.match(pattern, next(iter(found))):
                missed.append((made, found))
            cluster.run(1, repair or next(iter(found.values()), "true")).check()

        cluster.run(1, fstab("LABEL=vol0")).check()
        for number in cluster.on:
            cluster.mount(number).check()
        loop = "while [ ! -e /run/enough ]; do echo x >>/mnt/0/both || echo failed; sleep 0.3; done; echo ended"
        writers = [cluster.begin(number, f"sh -c '{loop}'", "writer") for number in cluster.on]

        def kernels():
            return [cluster.run(number, f"{CONNECTIONS}; dmesg | grep dlm:").check() for number in cluster.on]

        before = kernels()
        assert ":7777" in before[0]
        for number in (1, 2, 1, 2):
            assert wrong(cluster, number) == {}
        print(cluster.run(1, "ours ocfs2_hb_ctl --check").check())
        assert kernels() == before
        cluster.each(lambda number: cluster.run(number, "touch /run/enough").check(), cluster.on)
        cluster.until("the writers have ended", lambda: all("ended" in each.read_text() for each in writers))
        assert [each.read_text() for each in writers] == ["ended\n"] * 2
        cluster.umount_all()
        cluster.fsck()

        cluster.hand_over("nobody")
        cluster.run(1, "umount /sys/kernel/config").check()
        cluster.run(1, wrong(cluster)["kernel: configfs is not mounted"]).check()
        cluster.hand_over("dlm_controld")
        assert any(line.startswith("stacks: dlm_controld is running") for line in wrong(cluster))
        assert missed == []


@pytest.mark.usefixtures("vms")
def test_volume_migrates_from_the_classic_stack_with_its_files():
    with stock(emulated("the classic driver reads debugfs", nodes=1, label="o2cb", megabytes=128, slots=2)) as cluster:

        def run(command):
            return cluster.run(1, command).check()

        run(f"rm -f /etc/fstab; printf %s {shlex.quote(CONF.replace('10.99.', '10.9.'))} >/etc/ocfs2/cluster.conf")
        assert "vol0 on /dev/vda has the cluster stack o2cb" in run("ours ocfs2_hb_ctl --check")
        cluster.hand_over("nobody")
        run("modprobe -a ocfs2_stack_o2cb ocfs2_dlmfs && echo o2cb >/sys/fs/ocfs2/cluster_stack")
        run(f"hostname n1 && o2cb register-cluster {NAME}")
        run("mount /dev/vda /mnt/0 && echo kept >/mnt/0/file")
        assert f"stacks: the o2cb stack has cluster {NAME} in the kernel" in wrong(cluster)
        run(f"umount -a -t ocfs2 && o2cb unregister-cluster {NAME}")  # as the service o2cb stops

        run("sed -i s/dlm/classic/ /etc/ocfs2/controld.toml")
        run("cd /sys/kernel; mountpoint debug || mount -t debugfs x debug")
        cluster.start(1, O2CB)
        assert wrong(cluster) == {}
        cluster.stop(1, O2CB, "USR1")

        step = re.search(r"(?m)^o2cluster .*", run("ours ocfs2_hb_ctl --convert"))[0]
        run(f"yes | {step.replace('DEVICE', '/dev/vda')} && {fstab('/dev/vda')}")
        cluster.hand_over("ours")
        assert wrong(cluster) == {}
        assert run("mount /dev/vda /mnt/0 && cat /mnt/0/file").endswith("kept\n")
        cluster.umount_all()
        cluster.fsck()
