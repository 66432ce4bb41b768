"""The modules' real build with apt and DKMS in each Debian: installs, new kernels, refused updates, a purge.

tests/real/vm/test_package_safe_writes.py loads them.
"""

import os
import re
import shutil

import pytest

from tests.package.chroot import PYTHONS, built, fresh, next_version, previous_package
from tests.support.manual import typed

pytestmark = [pytest.mark.apart, pytest.mark.skipif(os.geteuid() != 0, reason="a chroot needs root")]
APT = "apt-get -qq -o Dpkg::Options::=--force-unsafe-io"
PREPARE = f"""{APT} update; dpkg-divert /usr/sbin/update-initramfs; ln -s /bin/true /usr/sbin/update-initramfs
    printf 'path-exclude=*/modules/*/kernel/%s/*\\n' drivers net sound fs >/etc/dpkg/dpkg.cfg.d/lab
    printf 'path-include=*/modules/*/kernel/fs/%s/*\\n' ocfs2 gfs2 >>/etc/dpkg/dpkg.cfg.d/lab"""
"""A chroot boots nothing, and the kernels' drivers and initrds would take most of the time."""
BACKPORTS = "sed -n -E '1s/ main/-backports main/p' /etc/apt/sources.list >/etc/apt/sources.list.d/backports.list"
EARLIER_SERIES = """mkdir -p series/DEBIAN
    version=$(dpkg-query -Wf '${{Version}}' linux-image-{old})
    printf '%s\\n' 'Package: {name}' "Version: $version" 'Architecture: amd64' \\
      'Depends: linux-image-{old}' 'Maintainer: a <a@example.org>' 'Description: as it was' >series/DEBIAN/control
    dpkg-deb -b series series.deb; dpkg -i series.deb"""
"""The archive keeps earlier kernels, but only the latest form of the package that brings them."""


def kernels_with_the_module(debian, fstype="ocfs2"):
    found = debian.run(f"grep -l {fstype}_safe_writes /lib/modules/*/modules.dep").out
    return set(re.findall(r"(?m)^/lib/modules/(.+)/modules.dep", found))


def last_two_kernels(debian, series):
    """The releases that this package brings, and has brought before. They are the same if the archive has only one."""
    [new] = re.findall(r"Depends: linux-image-(\S+)", debian.run(f"apt-cache depends {series}").check())
    names = debian.run("apt-cache pkgnames linux-headers- | sort -V").check()
    releases = re.findall(r"(?m)^linux-headers-([\d.+deb-]+-amd64)$", names)
    old = releases[releases.index(new) - 1]
    return (old if old.split(".")[:2] == new.split(".")[:2] else new), new


def do_as_told(debian, command):
    """Run a command of apt-get, and then the one that our package advises. Return that advice."""
    advice = set(re.findall(r"do: (apt-get install [^(\n;]+)", debian.run(command.replace("apt-get", APT)).out))
    for each in advice:
        said = debian.run(f"{each.replace('apt-get', APT)}; /usr/lib/ocfs2-controld/build-module").check()
        assert "ocfs2-controld:" not in said
    return [each.strip() for each in advice]


@pytest.mark.parametrize(
    ("suite", "series", "recommends", "advice"),
    [
        ("bookworm", "linux-image-amd64", True, ""),
        ("bookworm", "linux-image-amd64/bookworm-backports", True, "linux-headers-amd64/bookworm-backports"),
        ("bookworm", "linux-image-6.12-amd64", True, "linux-headers-6.12-amd64"),
        ("trixie", "linux-image-amd64", True, ""),
        ("trixie", "linux-image-amd64", False, "dkms linux-headers-amd64"),
        ("trixie", "linux-image-amd64/trixie-backports", True, "linux-headers-amd64/trixie-backports"),
    ],
)
def test_a_site_that_does_as_it_is_told_gets_the_modules_for_its_next_kernel(suite, series, recommends, advice):
    name, _, source = series.partition("/")
    with fresh(suite) as debian:
        shutil.copy(built(suite), debian.files)
        debian.run(
            f"{BACKPORTS}; {PREPARE}; echo 'APT::Install-Recommends {recommends};' >/etc/apt/apt.conf.d/a"
        ).check()
        old, new = last_two_kernels(debian, series)
        debian.run(
            f"{APT} {f'-t {source}' if source else ''} --no-install-recommends install linux-image-{old}"
        ).check()
        debian.run(EARLIER_SERIES.format(name=name, old=old)).check()

        [command] = typed("install")
        assert do_as_told(debian, command.replace("$(uname -r)", old)) == [f"apt-get install {advice}"] * bool(advice)
        debian.run(f"{APT} --with-new-pkgs upgrade").check()
        for fstype in ("ocfs2", "gfs2"):
            assert {old, new} <= kernels_with_the_module(debian, fstype)
        versions = debian.run(f"dpkg-query -Wf '${{Version}} ' {name} {name.replace('image', 'headers')}").check()
        assert len(set(versions.split())) == 1

        # The real filesystems of these kernels have what the modules attach to.
        debian.run("printf '/dev/a /a ocfs2 rw\\n/dev/b /b gfs2 rw\\n' >/etc/fstab").check()
        assert not debian.run("/usr/lib/ocfs2-controld/build-module").check()


def test_an_update_from_the_previous_release_that_does_not_happen_leaves_the_module():
    suite = "bookworm"
    with fresh(suite) as debian:
        shutil.copy(previous_package(suite), debian.files / "old.deb")
        shutil.copy(built(suite), debian.files / "new.deb")
        debian.run(PREPARE).check()
        old, new = last_two_kernels(debian, "linux-image-amd64")
        plain = f"{APT} --no-install-recommends install"
        debian.run(f"{plain} ./old.deb dkms linux-image-{old} linux-headers-{old} linux-image-amd64").check()
        debian.run("echo '/dev/a /srv/web gfs2 _netdev 0 0' >/etc/fstab").check()

        def fails_and_changes_nothing(package):
            before = debian.run("dpkg-query -W ocfs2-controld").check(), kernels_with_the_module(debian)
            done = debian.run(f"{plain} ./{package}")
            assert (debian.run("dpkg-query -W ocfs2-controld").check(), kernels_with_the_module(debian)) == before
            assert (done.code != 0, old in before[1]) == (True, True), done.out
            return done.out

        refusal = f"not updated, because the module gfs2_safe_writes cannot be built for the kernel {new}"
        said = fails_and_changes_nothing("new.deb")
        assert refusal in said
        [advice] = set(re.findall(r"do: (apt-get install [^(\n;]+)", said))
        debian.run(advice.replace("apt-get install", plain)).check()

        clash = "dpkg-deb -R {0} tree; touch tree/usr/bin/dpkg; dpkg-deb -Znone -b tree clashing.deb; rm -r tree"
        debian.run(clash.format("new.deb")).check()
        assert "trying to overwrite" in fails_and_changes_nothing("clashing.deb")

        assert "ocfs2-controld:" not in debian.run(f"{plain} ./new.deb").check()
        assert kernels_with_the_module(debian, "gfs2") == {old, new}

        # From this release on, such an update does not even touch the modules, so it needs no headers.
        (debian.files / "next.deb").write_bytes(next_version(built(suite)))
        debian.run(f"rm /lib/modules/{old}/build; {clash.format('next.deb')}").check()
        assert "Building" not in fails_and_changes_nothing("clashing.deb")
        assert not debian.run("dpkg --audit").check()

        debian.run(f"truncate -s 0 /lib/modules/{new}/updates/dkms/gfs2* /var/lib/dkms/*/*/{new}/*/module/*").check()
        debian.run(f"/usr/lib/ocfs2-controld/build-module; modinfo -k {new} gfs2_safe_writes").check()


def test_a_purge_that_takes_dkms_along_leaves_no_record_at_which_it_would_stop():
    with fresh("bookworm") as debian:
        shutil.copy(built("bookworm"), debian.files / "our.deb")
        debian.run(PREPARE).check()
        debian.run(
            f"{APT} --no-install-recommends install ./our.deb dkms linux-image-amd64 linux-headers-amd64"
        ).check()
        assert kernels_with_the_module(debian)
        debian.run(f"{APT} remove dkms; {APT} purge ocfs2-controld").check()
        assert kernels_with_the_module(debian) == set()
        assert not debian.run("find /var/lib /usr/lib/modules -name '*fs2?safe?writes*'").check()


@pytest.mark.parametrize("suite", PYTHONS)
def test_each_kernel_with_headers_gets_the_module_and_no_installation_fails(suite):
    with fresh(suite) as debian:
        shutil.copy(built(suite), debian.files / "first.deb")
        (debian.files / "next.deb").write_bytes(next_version(built(suite)))
        debian.run(PREPARE).check()
        old, new = last_two_kernels(debian, "linux-image-amd64")
        other = new.replace("-amd64", "-rt-amd64")

        debian.run(f"{APT} --no-install-recommends install linux-image-{old}").check()
        debian.run(f"{APT} install ./first.deb linux-headers-{old}").check()
        assert old in kernels_with_the_module(debian)
        assert debian.run(f"modinfo -k {old} -F vermagic ocfs2_safe_writes").check().startswith(old)

        debian.run(f"{APT} --no-install-recommends install linux-image-amd64").check()
        assert kernels_with_the_module(debian) == {old, new}, "the headers of later kernels come by themselves"

        said = debian.run(f"{APT} --no-install-recommends install linux-image-{other}").check()
        assert f"apt-get install linux-headers-{other} (" in said
        debian.run("echo '#error' | tee -a /usr/src/ocfs2-safe-writes-*/*.c").check()
        said = debian.run(f"{APT} --no-install-recommends install linux-headers-{other}").check()
        assert f"is not built for the kernel {other}, because its build has failed" in said
        debian.run(f"{APT} --reinstall install linux-image-{other}; {APT} upgrade").check()
        assert not debian.run("dpkg --audit").check()

        debian.run(f"{APT} install ./next.deb").check()
        assert kernels_with_the_module(debian) == {old, new, other}
        # On Debian 13 the headers depend on their kernel, so apt would otherwise install its unsigned form.
        debian.run(f"{APT} purge linux-image-{old} linux-image-{old}-unsigned").check()
        assert old not in debian.run("dkms status").check()

        debian.run(f"{APT} purge ocfs2-controld").check()
        assert kernels_with_the_module(debian) == set()
        assert not debian.run("dkms status; find /etc /usr /var/lib/dkms -name '*fs2?safe?writes*'").check()
