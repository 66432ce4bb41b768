"""Beside which kernels the modules build and load, and whether what they declare in modinfo is true."""

import shutil
import subprocess

import pytest

from tests.real.vm.lab import safe_writes, uml
from tests.real.vm.lab.stock import NEWEST, Rig, stock
from tests.real.vm.safe_writes import scenes

pytestmark = pytest.mark.apart

WITHOUT_OLD_DIRECT_IO = {"ocfs2_lock_get_block": "ocfs2_lock_map", "ocfs2_dio_wr_get_block": "ocfs2_dio_wr_map"}
VARIANTS = {
    "today's OCFS2": ("ocfs2", {}, ""),
    "direct I/O with iomap": ("ocfs2", WITHOUT_OLD_DIRECT_IO | {"ocfs2_direct_IO": "ocfs2_iomap_next"}, "direct_io"),
    "unknown direct I/O": ("ocfs2", WITHOUT_OLD_DIRECT_IO, None),
    "a probed function of OCFS2 is gone": ("ocfs2", {"ocfs2_dir_open": "ocfs2_open_dir"}, None),
    "today's GFS2": ("gfs2", {}, ""),
    "a probed function of GFS2 is gone": ("gfs2", {"gfs2_open_common": "gfs2_open_shared"}, None),
    "a called function of GFS2 is gone": ("gfs2", {"withdraw_show": "withdrawn_show"}, None),
    "an optional function of GFS2 is gone": ("gfs2", {"gfs2_iomap_end": "gfs2_iomap_done"}, "ordered_data"),
}
"""No kernel with these changes is packaged, so today's stands in, with renamed functions. Each has the cures that lapse
there, or None if the module must not load."""


def output(*command):
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout


def built(fstype, folder=safe_writes.FOLDER):
    return safe_writes.module("uml", uml.FASTEST, folder).with_name(f"{fstype}_safe_writes.ko")


def foreseen_lapses(fstype, filesystem):
    """By modinfo alone; None if the module would not load."""
    symbols = set(output("nm", "--defined-only", "--format=just-symbols", filesystem).split())
    needs, wants, lapsed = (output("modinfo", "-F", it, built(fstype)).split() for it in ("needs", "wants", "lapsed"))
    if not all(symbols & set(need.split("|")) for need in needs):
        return None
    return ",".join([*lapsed, *(cure for cure, function in (it.split(":") for it in wants) if function not in symbols)])


@pytest.mark.parametrize("variant", VARIANTS)
def test_a_module_loads_exactly_where_its_needs_are_met(variant):
    fstype, renamed, lapsed = VARIANTS[variant]
    [today] = uml.fetch(uml.FASTEST).modules.rglob(f"{fstype}.ko")
    with stock(Rig(1, 0, 0, suite=uml.FASTEST, control="nobody")) as cluster:
        changed = cluster.guests[1].out / today.name
        output("objcopy", *(f"--redefine-sym={old}={new}" for old, new in renamed.items()), today, changed)
        cluster.run(1, f"modprobe {fstype} && rmmod {fstype} && insmod /out/{today.name}").check()
        loads = cluster.run(1, safe_writes.load_command("uml", uml.FASTEST, fstype)).code == 0
        said = cluster.run(1, f"cat /sys/module/{fstype}_safe_writes/parameters/lapsed").out.strip()
        assert (said if loads else None) == foreseen_lapses(fstype, changed) == lapsed


def test_a_kernel_that_is_too_new_for_a_cure_says_so_in_modinfo(tmp_path):
    folder = shutil.copytree(safe_writes.FOLDER, tmp_path / "source")
    source = folder / "gfs2_safe_writes.c"
    source.write_text(source.read_text().replace("KERNEL_VERSION(7, 4, 0)", "KERNEL_VERSION(6, 0, 0)"))
    assert output("modinfo", "--field=lapsed", built("gfs2", folder)) == "ordered_data\n"


@pytest.mark.parametrize("suite", ["", "trixie", NEWEST], ids=["6.1-qemu", "6.12-qemu", "newest-qemu"])
def test_both_load_with_real_kprobes_and_the_private_call_orders_a_mapped_file(suite):
    """That call differs between kernels. A kernel that is too new for it fails here: read its source then."""
    assert scenes.play("gfs2_aimed", suite, "gfs2", [("mapping",)], real_kprobes=True) == {("mapping",): 0}


@pytest.mark.parametrize(("fstype", "helper"), [("ocfs2", "__blockdev_direct_IO"), ("gfs2", "iomap_release_folio")])
def test_a_kernel_without_one_filesystem_need_not_export_its_helpers(tmp_path, fstype, helper):
    """An unresolved symbol would fail the build of both modules."""
    option = f"CONFIG_{fstype.upper()}_FS"
    folder = shutil.copytree(safe_writes.FOLDER, tmp_path / "source")
    header = folder / "probes.h"
    header.write_text(f"#undef {option}\n#undef {option}_MODULE\n{header.read_text()}")
    assert helper in output("nm", "--undefined-only", built(fstype))
    undefined = output("nm", "--undefined-only", built(fstype, folder))
    assert helper not in undefined
    assert "jbd2" not in undefined


@pytest.mark.parametrize("fstype", ["ocfs2", "gfs2"])
def test_another_version_has_another_checksum(tmp_path, fstype):
    folder = shutil.copytree(safe_writes.FOLDER, tmp_path / "source")
    source = folder / f"{fstype}_safe_writes.c"
    source.write_text(source.read_text().replace('MODULE_VERSION("', 'MODULE_VERSION("0'))
    before, after = (output("modinfo", "--field=srcversion", it) for it in (built(fstype), built(fstype, folder)))
    assert before.strip()
    assert before != after
