"""The package in a fresh Debian of each release: lintian, install, update, removal, purge."""

import os
import re
import shutil

import pytest

from libo2cb.volumes.fstab import FSTAB_OPTIONS
from tests.package.chroot import BUILDER, PYTHONS, built, fresh, next_version

pytestmark = [
    pytest.mark.apart,
    pytest.mark.skipif(os.geteuid() != 0, reason="a chroot needs root"),
    pytest.mark.parametrize("suite", PYTHONS),
]
APT = "apt-get -qq --no-install-recommends -o Dpkg::Options::=--force-unsafe-io"
ENABLED = "systemctl is-enabled o2cb_controld ocfs2_controld"
OPTION = re.compile(r"(?<![\w-])--?[a-zA-Z][a-z-]*")


def test_lintian_finds_nothing(suite: str) -> None:
    with fresh(suite, BUILDER) as debian:
        shutil.copy(built(suite), debian.files)
        debian.run("lintian --allow-root --fail-on error,warning --tag-display-limit 0 *.deb").check()


def test_package_can_be_installed_used_updated_removed_and_purged(suite: str) -> None:
    with fresh(suite) as debian:
        shutil.copy(built(suite), debian.files / "first.deb")
        (debian.files / "next.deb").write_bytes(next_version(built(suite)))
        debian.run(f"{APT} update; {APT} install ./first.deb").check()
        assert debian.run(ENABLED).out.split() == ["enabled"] * 2
        assert not debian.run("dpkg --verify ocfs2-tools ocfs2-controld").check()
        files = debian.run("dpkg -L ocfs2-controld").check()
        assert "/pydantic/" in files, "the next release's would not load in this one's Python"
        assert "/psutil/" not in files, "Debian's psutil is new enough in both releases"
        assert "/lvm-adopt" in files
        assert debian.run("stat -c %a /etc/ocfs2/controld.toml").check() == "600\n"
        notice = debian.run("cat /usr/share/doc/ocfs2-controld/copyright").check()
        listed = re.findall(r"(?m)^([\w-]+) (\d\S*): ", notice)
        contained = set(re.findall(r"(?m)/site-packages/(?!ocfs2_)(\w+-\S+)\.dist-info$", files))
        assert {f"{name.replace('-', '_')}-{version}" for name, version in listed} == contained
        assert debian.run("systemctl is-enabled san-login").out == "disabled\n"
        units = "o2cb_controld.service ocfs2_controld.service ocfs2-cluster.service ocfs2-unmount.service"
        assert not debian.run(f"systemd-analyze verify --man=no {units} san-login.service").check()

        commands = re.findall(r"^/usr/s?bin/(?!mount\.)(.+)", files, re.MULTILINE)
        assert {"ocfs2_ctl", "ocfs2_mount", "o2cb_sandbox"} < set(commands)
        for command in commands:
            shown = debian.run(f"{command} --help").check()
            assert shown.startswith(f"usage: {command} ")
            page = debian.run(f"zcat /usr/share/man/man?/{command}.?.gz").check().replace(r"\-", "-")
            assert [option for option in OPTION.findall(shown) if option not in f"{page} --help"] == [], command
        for command, typed, whole in (("ocfs2_ctl", "sta", "status"), ("o2cb_sandbox", "readd", "readdress")):
            tab = f"set +e; . /usr/share/bash-completion/completions/{command}; COMP_WORDS=({command} {typed})"
            tab += f"; COMP_CWORD=1; $(complete -p {command} | grep -o ' _[^ ]*') 2>/dev/null; echo ${{COMPREPLY[*]}}"
            assert debian.run(tab).check().split() == [whole]
        sandbox = "; ".join(f"o2cb_sandbox --home /tmp/box {words}" for words in ("up --nodes 1", "status", "down"))
        assert "OK" in debian.run(f"runuser -u nobody -- sh -ec '{sandbox}'").check()

        debian.run("echo '# mine' >>/etc/ocfs2/controld.toml; systemctl disable ocfs2_controld").check()
        debian.run(f"{APT} install ./next.deb dlm-controld").check()
        assert "+next" in debian.run("ocfs2_controld -V").check()
        assert debian.run(ENABLED).out.split() == ["enabled", "disabled"], "an update must keep the operator's choice"

        debian.run("systemctl enable ocfs2-metrics.timer").check()
        debian.run(f"{APT} remove ocfs2-controld; test ! -e /usr/lib/ocfs2-controld").check()
        assert not debian.run("find /etc/systemd -name 'ocfs2-metrics*'").check()
        debian.run(f"{APT} install ./next.deb; grep mine /etc/ocfs2/controld.toml").check()
        assert debian.run(ENABLED).out.split() == ["enabled"] * 2
        debian.run("cp /lib/systemd/system/san-login.service /etc/systemd/system; systemctl enable san-login").check()
        debian.run(f"{APT} purge ocfs2-controld; systemctl is-enabled san-login").check()
        assert not debian.run("find /etc /usr /var/lib -name 'o*[-_]controld*' -o -name 'controld.toml*'").check()


def test_libvirt_starts_and_is_updated_beside_sealed_mount_points_and_a_purge_unseals_them(suite: str) -> None:
    fstab = f"""LABEL=vm /srv/vm ocfs2 {FSTAB_OPTIONS} 0 0
LABEL=images /var/lib/libvirt/images ocfs2 {FSTAB_OPTIONS} 0 0
/srv/vm/save /var/lib/libvirt/qemu/save none bind,_netdev,nofail 0 0
/srv/vm/home /home none bind,_netdev,nofail 0 0
/srv/vm/www /srv/www none bind,_netdev,nofail 0 0"""
    points = "/srv/vm /srv/www /home /var/lib/libvirt/images /var/lib/libvirt/qemu/save"
    sealed = f"for point in {points}; do test -w $point || echo $point; done"
    libvirt = "libvirt-daemon-system libvirt-clients"
    with fresh(suite) as debian:
        shutil.copy(built(suite), debian.files / "first.deb")
        debian.run(f"{APT} update; {APT} install ./first.deb {libvirt}").check()
        debian.run(f"echo '{fstab}' >/etc/fstab; mkdir -p /srv/www /var/lib/libvirt/qemu/save").check()
        debian.run("/usr/lib/ocfs2-controld/bin/python3 -I -m libo2cb.volumes.seal").check()
        assert debian.run(sealed).check().split() == ["/srv/vm", "/srv/www"]
        generate = "mkdir /tmp/units; /lib/systemd/system-generators/ocfs2-controld-generator /tmp/units"
        debian.run(
            f"{generate}; grep -x Before=ocfs2-guests.target /tmp/units/var-lib-libvirt-qemu-save.mount.d/*"
        ).check()

        answers = "until virsh --connect qemu:///system list; do kill -0 $!; sleep 1; done"
        debian.run(f"mount -t sysfs sysfs /sys; libvirtd & {answers}").check()
        debian.run(f"{APT} --reinstall install $(dpkg -l 'libvirt*' | awk '/^ii/ {{print $2}}')").check()
        debian.run(f"{APT} purge ocfs2-controld").check()
        assert not debian.run(sealed).check()
