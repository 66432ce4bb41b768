"""The module's real build with DKMS in each Debian: an install, kernels with and without headers, an update, a purge.

tests/real/vm/test_package_safe_writes.py loads it.
"""

import os
import re
import shutil

import pytest

from tests.package.chroot import PYTHONS, built, fresh, next_version

pytestmark = [pytest.mark.apart, pytest.mark.skipif(os.geteuid() != 0, reason="a chroot needs root")]
APT = "apt-get -qq -o Dpkg::Options::=--force-unsafe-io"
PREPARE = f"""{APT} update; dpkg-divert /usr/sbin/update-initramfs; ln -s /bin/true /usr/sbin/update-initramfs
    printf 'path-exclude=*/modules/*/kernel/%s/*\\n' drivers net sound fs >/etc/dpkg/dpkg.cfg.d/lab"""
"""A chroot boots nothing, and the kernels' drivers and initrds would take most of the time."""


def kernels_with_the_module(debian):
    found = debian.run("grep -l ocfs2_safe_writes /lib/modules/*/modules.dep").out
    return set(re.findall(r"(?m)^/lib/modules/(.+)/modules.dep", found))


@pytest.mark.parametrize("suite", PYTHONS)
def test_each_kernel_with_headers_gets_the_module_and_no_installation_fails(suite):
    with fresh(suite) as debian:
        shutil.copy(built(suite), debian.files / "first.deb")
        (debian.files / "next.deb").write_bytes(next_version(built(suite)))
        debian.run(PREPARE).check()
        [new] = re.findall(r"Depends: linux-image-(\S+)", debian.run("apt-cache depends linux-image-amd64").check())
        names = debian.run("apt-cache pkgnames linux-headers- | sort -V").check()
        releases = re.findall(r"(?m)^linux-headers-([\d.+deb-]+-amd64)$", names)
        old = releases[releases.index(new) - 1]
        cloud = new.replace("-amd64", "-cloud-amd64")

        debian.run(f"{APT} --no-install-recommends install linux-image-{old}").check()
        debian.run(f"{APT} install ./first.deb linux-headers-{old}").check()
        assert old in kernels_with_the_module(debian)
        assert debian.run(f"modinfo -k {old} -F vermagic ocfs2_safe_writes").check().startswith(old)

        debian.run(f"{APT} --no-install-recommends install linux-image-amd64").check()
        assert kernels_with_the_module(debian) == {old, new}, "the headers of later kernels come by themselves"

        said = debian.run(f"{APT} --no-install-recommends install linux-image-{cloud}").check()
        assert f"apt-get install linux-headers-{cloud} linux-headers-cloud-amd64" in said
        debian.run("echo '#error' | tee -a /usr/src/ocfs2-safe-writes-*/*.c").check()
        said = debian.run(f"{APT} --no-install-recommends install linux-headers-{cloud}").check()
        assert f"is not built for the kernel {cloud}" in said
        debian.run(f"{APT} --reinstall install linux-image-{cloud}; {APT} upgrade").check()
        assert not debian.run("dpkg --audit").check()

        debian.run(f"{APT} install ./next.deb").check()
        assert kernels_with_the_module(debian) == {old, new, cloud}
        # On Debian 13 the headers depend on their kernel, so apt would otherwise install its unsigned form.
        debian.run(f"{APT} purge linux-image-{old} linux-image-{old}-unsigned").check()
        assert old not in debian.run("dkms status").check()

        debian.run(f"{APT} purge ocfs2-controld").check()
        assert kernels_with_the_module(debian) == set()
        assert not debian.run("dkms status; find /etc /usr /var/lib/dkms -name 'ocfs2?safe?writes*'").check()
