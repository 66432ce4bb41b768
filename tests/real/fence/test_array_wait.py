"""How the setup makes I/O wait for the array, and what the check says, on a made-up sysfs."""

import os
import pty
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from libo2cb.config import load, parse
from libo2cb.ctl.__main__ import main
from libo2cb.ctl.check import peers
from libo2cb.ctl.check.array_wait import check_array_wait
from libo2cb.ctl.setup import array_wait, changes, layers, nvme, scsi
from libo2cb.engine.port import ConfiguredNode, EngineUp
from libo2cb.fence import shared_disk
from libo2cb.fence.runner import FenceResult
from libo2cb.fence.scsi import iscsi_wait
from libo2cb.fence.stuck import advised_seconds
from libo2cb.kernel.disks import block
from libo2cb.peer_check import CheckMessage, nodelist
from libo2cb.volumes import cached_disks, table
from libo2cb.volumes.fstab import FstabLine
from ocfs2_controld.plugins.array_outage import kernel
from tests.real.fence.agents import script
from tests.real.fence.setup_machine import Machine
from tests.real.fence.storage import Lun

ALIAS = "multipaths {\n multipath {\n wwid 31\n alias a\n }\n}"
POSTRM = Path(__file__).parents[3] / "debian/ocfs2-controld.postrm"


class Initiator(Machine):
    """Has iSCSI sessions. Their time-outs are set in this process, since no other would see the made-up sysfs."""

    def __init__(self, root, monkeypatch):
        super().__init__(root, monkeypatch)

        def execute(title, words, seconds, real=changes.execute):
            if words[-1] == iscsi_wait.__name__:
                return FenceResult(len(iscsi_wait.apply()), "", 0)
            return real(title, words, seconds)

        monkeypatch.setattr(changes, "execute", execute)
        monkeypatch.setattr(block, "UDEV_DATA", root)
        monkeypatch.setattr(array_wait, "ISCSID_CONF", root / "iscsid.conf")
        iscsi_wait.SESSIONS.mkdir()
        self.record(120)

    def record(self, seconds):
        script(self.programs / "iscsiadm", f"echo node.session.timeo.replacement_timeout = {seconds}")

    def iscsi(self, name, wwn, session=1, seconds=120):
        parent = self.sys / f"session{session}"
        if not (attributes := parent / "iscsi_session" / parent.name).exists():
            attributes.mkdir(parents=True)
            (attributes / "recovery_tmo").write_text(f"{seconds}\n")
            (attributes / "targetname").write_text(f"iqn.{session}\n")
            (iscsi_wait.SESSIONS / parent.name).symlink_to(attributes)
        files = {"device/wwid": f"naa.{wwn}", "device/timeout": 30, "dev": name}
        Lun(Path(self._add(name, parent / "target0" / wwn / "block" / name, f"wwn-0x{wwn}", **files)))
        (self._devices[name] / "dm").rmdir()
        return str(self.by_id / f"wwn-0x{wwn}")

    def sessions(self):
        return [block.attribute(each, "recovery_tmo") for each in sorted(iscsi_wait.SESSIONS.iterdir())]

    def multipathd(self, queueing, interval=5):
        answers = f"config) printf 'defaults {{\\npolling_interval {interval}\\n}}';; maps) echo '{queueing},31';;"
        script(self.programs / "multipathd", f"case $2 in {answers} esac")


@pytest.fixture
def machine(tmp_path, monkeypatch):
    return Initiator(tmp_path, monkeypatch)


@pytest.mark.parametrize(
    ("before", "after", "stuck"), [(120, "900", 165), (15, "900", 60), (86400, "86400", 165), ("off", "off", 165)]
)
def test_a_session_and_its_commands_wait_without_raising_stuck(machine, capsys, before, after, stuck):
    disk = machine.iscsi("sda", "1", seconds=before)
    machine.iscsi("sdb", "2", session=2)
    assert machine.set_up(disk) == 0
    assert "all LUNs of the target iqn.1" in capsys.readouterr().out
    assert machine.sessions() == [after, "120"]
    assert [block.attribute(block.in_sysfs(name), "device/timeout") for name in ("sda", "sdb")] == ["150", "30"]
    assert load(machine.config).timeouts.stuck == advised_seconds([disk]) == stuck
    assert machine.set_up(disk) == 0
    assert "Nothing needs to change" in capsys.readouterr().out


@pytest.mark.parametrize(("line", "stuck"), [("", 165), ("stuck = 40", 40)])
def test_a_node_that_fences_already_gets_stuck_only_if_that_is_missing(machine, line, stuck):
    disk = machine.iscsi("sda", "1")
    assert machine.set_up(disk) == 0
    machine.config.write_text(machine.config.read_text().replace("stuck = 165", line))
    assert machine.set_up(disk) == 0
    assert load(machine.config).timeouts.stuck == stuck


@pytest.mark.parametrize(("default", "after"), [(120, "20"), (20, "900")])
def test_a_time_out_for_that_very_target_stays(machine, default, after):
    array_wait.ISCSID_CONF.write_text(f"node.session.timeo.replacement_timeout = {default}\r\n")
    machine.record(20)
    assert machine.set_up(machine.iscsi("sda", "1", seconds=20)) == 0
    assert machine.sessions() == [after]


def test_a_new_session_waits_too_until_multipath_takes_any_of_its_luns(machine):
    disk = machine.iscsi("sda", "1")
    assert machine.set_up(disk) == 0
    machine.iscsi("sdb", "1", session=2)
    iscsi_wait.apply()
    assert machine.sessions() == ["900", "900"]
    (block.UDEV_DATA / "bsdb").write_text("E:DM_MULTIPATH_DEVICE_PATH=1\n")
    (iscsi_wait.SESSIONS / "session2/recovery_tmo").write_text("5\n")
    machine.iscsi("sdc", "2")
    machine.mapped("dm-0", "mpath-32", "sdc")
    iscsi_wait.apply()
    assert machine.sessions() == ["120", "5"]
    assert "cannot wait for the array" in machine.plan(disk).notes[-1]


def test_a_session_stops_waiting_with_its_last_fence_disk_even_if_that_is_gone(machine):
    disks = [machine.iscsi("sda", "1"), machine.iscsi("sdb", "2"), machine.iscsi("sdc", "3", session=2)]
    assert machine.set_up(*disks) == 0
    for disk, after in zip(disks, (["900", "900"], ["120", "900"], ["120", "120"]), strict=True):
        Path(disk).unlink()
        changes.apply(scsi.stop_waiting([disk]), yes=True)
        assert machine.sessions() == after
    assert not iscsi_wait.LIST.exists()


def test_a_purge_restores_what_nobody_has_changed_since(machine, tmp_path):
    assert machine.set_up(machine.iscsi("sda", "1"), machine.iscsi("sdb", "2", session=2)) == 0
    (iscsi_wait.SESSIONS / "session2/recovery_tmo").write_text("5\n")
    script(machine.programs / "deb-systemd-helper", "true")
    subprocess.run(("sh", POSTRM, "purge"), env={**os.environ, "DPKG_ROOT": str(tmp_path)}, check=True)
    assert machine.sessions() == ["120", "5"]
    assert not iscsi_wait.LIST.exists()


@pytest.mark.parametrize(
    ("queueing", "interval", "conf", "retries"),
    [
        ("-", 5, "", "180"),
        ("12 chk", 7, "", "129"),
        ("off", 5, "defaults {\n no_path_retry fail\n}", "180"),
        ("off", 5, "multipaths {\n multipath {\n wwid 31\n alias a\n }\n}", "180"),
        ("off", 5, 'multipaths {\r\n\tmultipath {\r\n no_path_retry 0 # mine\r\n wwid "31"\r\n }\r\n}', None),
        ("18 chk", 5, f"devices\n{{\n device\n {{\n no_path_retry 18\n }}\n}}\n{ALIAS}", "180"),
        ("18 chk", 5, f"overrides\n{{\n protocol\n {{\n type scsi:fcp\n }}\n no_path_retry 18\n}}\n{ALIAS}", "180"),
        ("off", 5, "multipaths\n{\n multipath\n {\n wwid 31\n no_path_retry 0\n }\n}", None),
        ("on", 5, "", None),
        ("100 chk", 10, "", None),
    ],
)
def test_multipath_queues_unless_it_waits_longer_or_has_a_value_of_its_own(machine, queueing, interval, conf, retries):
    machine.multipathd(queueing, interval)
    scsi.MULTIPATH_CONF.write_text(conf)
    assert machine.set_up(machine.multipath_lun().path) == 0
    assert array_wait.retries_in(scsi.MULTIPATH_FILE).get("31") == retries


def test_a_second_setup_keeps_the_queueing_and_a_drop_ends_it(machine, capsys):
    disk = machine.multipath_lun().path
    assert machine.set_up(disk) == 0
    machine.multipathd("180 chk")
    assert machine.set_up(disk) == 0
    assert "Nothing needs to change" in capsys.readouterr().out
    edit, command = scsi.stop_waiting(["/gone/dm-uuid-mpath-31"])
    assert ("no_path_retry" in edit.text, "reservation_key file" in edit.text) == (False, True)
    assert command.words == ("multipathd", "reconfigure", "all")


def notes(disk, agent="fence_scsi", more="timeouts.stuck = 165", survives=""):
    answer = survives and f"cache_survives = {survives}, "
    fencing = f'fencing = {{ {answer}kind = "agents", device = [{{ agent = "{agent}" }}] }}'
    config = parse(f'engine.kind = "corosync"\nkernel.driver = "dlm"\n{fencing}\n{more}')
    return list(check_array_wait(config, [FstabLine(1, str(disk), ())]))


def test_the_remedy_for_one_path_fits_the_fence_method(machine):
    disk = machine.iscsi("sda", "1")
    (line,) = notes(disk)
    assert "away for 120 s" in line.what
    assert "fence setup scsi" in line.do
    assert not notes(disk, "fence_sbd")[0].do
    (line,) = notes(disk, "fence_ipmilan", more="")
    assert "timeouts.stuck to 165" in line.do
    assert f">>{iscsi_wait.LIST}" in line.do
    (iscsi_wait.SESSIONS / "session1/recovery_tmo").write_text("off\n")
    assert "away for 180 s" in notes(disk)[0].what
    assert machine.set_up(disk) == 0
    assert not notes(disk)
    assert "timeouts.stuck is not set" in notes(disk, more="")[0].what
    (block.in_sysfs(disk) / "device/vendor").write_text("IET\n")
    (iscsi_wait.SESSIONS / "session1/recovery_tmo").write_text("120\n")
    assert "fence setup" not in notes(disk)[0].do


@pytest.mark.parametrize(("queueing", "count"), [("-", 1), ("59 chk", 1), ("60 chk", 0), ("on", 0), ("20 sec", 0)])
def test_the_check_asks_multipathd_about_the_device_under_a_volume(machine, queueing, count):
    machine.multipath_lun()
    machine.multipathd(queueing)
    lines = notes(machine.mapped("dm-1", "LVM-1", "dm-0"), "fence_ipmilan")
    assert ["no_path_retry 180 for the wwid 31" in line.do for line in lines] == [True] * count


def test_fibre_channel_has_no_remedy_and_a_virtual_disk_no_note(machine):
    (port := machine.sys / "rport/fc_remote_ports/rport").mkdir(parents=True)
    (port / "dev_loss_tmo").write_text("30\n")
    (line,) = notes(machine._add("sda", machine.sys / "rport/sda"))
    assert ("away for 30 s" in line.what, line.do.startswith("unmount")) == (True, True)
    assert not notes(machine.disk("vda"))


@pytest.mark.parametrize(("seconds", "count"), [("off", 0), ("600", 0), ("60", 1)])
def test_nvme_waits_for_as_long_as_its_controllers_do(machine, seconds, count):
    disk = machine.namespace("nvme0n1", "1").path
    (machine.sys / "nvme0n1/device/nvme0/ctrl_loss_tmo").write_text(seconds)
    assert len(notes(disk)) == count


@pytest.mark.parametrize(("layer", "level"), [("md0", "raid1"), ("drbd0", "")])
def test_no_wait_is_advised_below_a_mirror(machine, layer, level):
    machine.multipath_lun()
    machine.multipathd("-")
    mirror = machine.mapped(layer, "", "dm-0")
    if level:
        (machine.sys / layer / "md").mkdir()
        (machine.sys / layer / "md/level").write_text(level)
    volume = machine.mapped("dm-1", "LVM-1", layer)
    assert notes(mirror, "fence_ipmilan") == notes(volume, "fence_ipmilan") == []
    machine.report_cache("sda")
    (line,) = notes(volume, "fence_ipmilan")
    assert (line.grade, "write cache" in line.what) == ("note", True)
    assert "no_path_retry" not in line.do


# Arrays with a volatile write cache.


@pytest.fixture(params=["one path", "multipath"])
def cached(request, machine):
    """A disk that reports a volatile cache."""
    disk = machine.iscsi("sda", "1") if request.param == "one path" else machine.multipath_lun().path
    machine.multipathd("-")
    machine.report_cache("sda")
    return disk


def waits(machine):
    return "900" in machine.sessions() or bool(array_wait.retries_in(scsi.MULTIPATH_FILE))


def survives(machine):
    return load(machine.config).fencing.cache_survives


def test_yes_alone_means_no_and_the_wait_is_on_all_the_same(machine, cached, capsys, monkeypatch):
    monkeypatch.setattr(table, "read_table", lambda: [FstabLine(1, "/dev/gone", ())])
    assert machine.set_up(cached) == 0
    assert (survives(machine), waits(machine)) == (False, True)
    output = capsys.readouterr().out
    (remark,) = (line for line in output.splitlines() if "write cache" in line)
    assert all(words in remark for words in ("Note", "resets itself after 25 s", "a switch", "a wrong yes loses data"))
    assert "--cache-survives only if" in remark
    assert "fence setup scsi --cache-is-volatile /" in output


def test_a_repeated_setup_keeps_a_yes_and_its_wait(machine, cached, capsys):
    assert machine.set_up(cached) == machine.set_up("--cache-survives", cached) == 0
    assert (survives(machine), waits(machine)) == (True, True)
    assert "fence setup scsi --cache-survives /" in capsys.readouterr().out
    for queueing in ("180 chk", "500 sec"):  # the latter while the array is away
        machine.multipathd(queueing)
        assert machine.set_up(cached) == 0
        assert waits(machine)
        output = capsys.readouterr().out
        assert ("Nothing needs to change" in output, "cache" in output.replace(str(cached), "")) == (True, False)


def run_advice(machine, line):
    words = shlex.split(line.do.partition("ocfs2_ctl ")[2].partition(";")[0])
    return main([*words, "--yes", "--config", str(machine.config)])


@pytest.mark.parametrize("key", ["", "cache_survives = false"])
@pytest.mark.parametrize("is_mounted", [True, False])
def test_the_check_tells_a_site_without_the_wait_to_repeat_its_setup(machine, cached, key, is_mounted):
    assert machine.set_up(cached) == 0
    changes.apply(scsi.stop_waiting([str(cached)]), yes=True)
    machine.config.write_text(machine.config.read_text().replace("cache_survives = false", key))
    mounts = [FstabLine(1, str(cached), ())] * is_mounted
    early, cache = check_array_wait(load(machine.config), mounts)
    assert (early.grade, cache.grade, "resets itself after 25 s" in cache.what) == ("note", "note", True)
    assert (run_advice(machine, early), survives(machine), waits(machine)) == (0, False, True)
    machine.multipathd("180 chk")
    assert list(check_array_wait(load(machine.config), mounts)) == [cache]
    assert (run_advice(machine, cache), survives(machine)) == (0, True)
    assert not list(check_array_wait(load(machine.config), mounts))


def test_a_disk_without_a_cache_records_no_answer(machine):
    assert machine.set_up("--cache-survives", machine.iscsi("sda", "1")) == 0
    assert survives(machine) is None


@pytest.mark.parametrize("answers", [("y", "y"), ("", "y"), ("n", "y"), ("y", "n")])
def test_a_terminal_is_asked_separately_and_once(machine, cached, monkeypatch, capsys, answers):
    for_cache, for_changes = answers
    setup = ["fence", "setup", "scsi", "--config", str(machine.config), str(cached)]
    keyboard, terminal = pty.openpty()
    with os.fdopen(keyboard, "w") as keys, os.fdopen(terminal) as stdin:
        monkeypatch.setattr(sys, "stdin", stdin)
        keys.write(f"{for_cache}\n{for_changes}\nn\nn\n")
        keys.flush()
        assert (main(setup) == 0) == (for_changes == "y")
        assert survives(machine) == (for_cache == "y" if for_changes == "y" else None)
        assert waits(machine) == (for_changes == "y")
        output = capsys.readouterr().out
        assert output.index("a switch") < output.index("crash of the array?") < output.index(changes.QUESTION)
        main(setup)
        assert ("crash of the array?" in capsys.readouterr().out) == (for_changes == "n")


@pytest.mark.parametrize("own_cache", ["write back", "write through"])
def test_no_wait_begins_for_a_neighbour_with_a_cache_that_no_reset_protects(machine, capsys, own_cache):
    ours, neighbour, elsewhere = machine.iscsi("sda", "1"), machine.iscsi("sdb", "2"), machine.iscsi("sdc", "3", 2)
    machine.report_cache("sda", own_cache)
    machine.report_cache("sdb")
    assert machine.set_up(ours, elsewhere) == 0
    assert machine.sessions() == ["120", "900"]
    assert "/dev/sdb would wait too" in capsys.readouterr().out
    early, *_ = check_array_wait(load(machine.config), [FstabLine(1, ours, ())])
    assert ("fence setup" in early.do, "volatile cache" in early.do) == (False, True)
    assert machine.set_up(neighbour) == 0
    assert machine.sessions() == ["900", "900"]


@pytest.mark.parametrize("user", ["a local filesystem", "a mirror"])
def test_no_wait_begins_on_a_cache_whose_user_no_reset_protects(machine, cached, monkeypatch, capsys, user):
    if user == "a mirror":
        machine.mapped("md0", "", Path(cached).resolve().name)
    else:
        monkeypatch.setattr(layers, "signatures", lambda _: ["ext4"])
    assert (machine.set_up(cached), waits(machine)) == (0, False)
    assert "will not wait for the array" in capsys.readouterr().out


def test_the_check_names_a_neighbour_with_a_cache_that_has_come_after_the_setup(machine):
    ours = machine.iscsi("sda", "1")
    assert machine.set_up(ours) == 0
    machine.iscsi("sdb", "2")
    assert not list(check_array_wait(load(machine.config), [FstabLine(1, ours, ())]))
    machine.report_cache("sdb")
    (line,) = check_array_wait(load(machine.config), [FstabLine(1, ours, ())])
    assert line.what.startswith("/dev/sdb: the disk reports a volatile write cache, and waits")


def test_a_new_disk_with_a_cache_ends_no_wait_of_its_target(machine):
    assert machine.set_up(machine.iscsi("sda", "1")) == 0
    new = machine.iscsi("sdb", "2")
    machine.report_cache("sdb")
    assert machine.set_up(new) == 0
    assert machine.sessions() == ["900"]
    assert survives(machine) is False


def test_on_multipath_each_disk_decides_for_itself(machine):
    plain = machine.multipath_lun().path
    machine.disk("sdc", "2")
    machine.report_cache("sdc")
    other = machine.mapped("dm-1", "mpath-32", "sdc")
    units = {str(disk): block.in_sysfs(disk) for disk in (plain, other)}
    waiting = array_wait.on_multipath(units, scsi.MULTIPATH_FILE, [], 10, {other: "its cache"})
    assert dict(waiting.retries) == {"31": "180"}


def test_after_a_no_the_iscsi_paths_of_multipath_outlast_a_stall_but_their_sessions_fail_over(machine):
    for session, name in enumerate(("sda", "sdb"), 1):
        machine.iscsi(name, "1", session, seconds=5)
        (machine.sys / name).symlink_to(block.in_sysfs(name))  # the stand-in for mpathpersist looks there
    disk = Lun(Path(machine.mapped("dm-0", "mpath-31", "sda", "sdb"))).path
    machine.multipathd("on")

    def timeouts():
        return [block.attribute(block.in_sysfs(name), "device/timeout") for name in ("sda", "sdb")]

    assert (machine.set_up(disk), timeouts()) == (0, ["30", "30"])
    machine.report_cache("sda")
    early, cache = check_array_wait(load(machine.config), [FstabLine(1, str(disk), ())])
    assert "a slow array can reset this node" in early.what
    assert (run_advice(machine, early), timeouts(), machine.sessions()) == (0, ["60", "60"], ["5", "5"])
    assert list(check_array_wait(load(machine.config), [FstabLine(1, str(disk), ())])) == [cache]
    assert (machine.set_up("--cache-survives", disk), timeouts()) == (0, ["30", "30"])


def test_a_wait_outlasts_the_change_to_multipath(machine):
    disk = machine.multipath_lun().path
    machine.report_cache("sda")
    iscsi_wait.LIST.parent.mkdir(parents=True)
    iscsi_wait.LIST.write_text(f"{machine.by_id}/wwn-0x1\n")
    assert machine.set_up(disk) == 0
    assert waits(machine)


@pytest.mark.parametrize("agent", ["fence_ipmilan", "fence_sbd"])
def test_without_reservations_the_setup_of_the_volume_answers(cached, agent):
    assert notes(cached, agent) == notes(cached, agent, survives="false")
    early, cache = notes(cached, agent)
    assert ("fence setup" in early.do, "setup volume --cache-survives" in cache.do) == (False, True)
    after_a_yes = notes(cached, agent, "timeouts.stuck = 165", survives="true")
    assert ["fails if the array is away" in line.what and "cache, " not in line.what for line in after_a_yes] == [True]


@pytest.mark.parametrize(("options", "resets"), [((), True), (("ro",), False)])
def test_a_line_of_fstab_gets_the_note_if_it_is_writable(machine, cached, options, resets):
    lines = check_array_wait(load(machine.config), [], [FstabLine(1, str(cached), options)])
    assert ["resets itself" in line.what for line in lines] == [True] * resets


def test_the_disk_of_a_shared_group_gets_the_note_with_any_fence(machine, cached, monkeypatch):
    machine.mapped("dm-1", "LVM-1", Path(cached).resolve().name)
    (machine.sys / "dm-1/dm/name").write_text("my--vg-guest\n")
    monkeypatch.setattr(block, "BY_NUMBER", machine.sys)
    monkeypatch.setattr(block, "device_node", lambda name: str(machine.dev / name))
    monkeypatch.setattr(shared_disk, "LOCKSPACES", machine.programs)
    assert not list(check_array_wait(load(machine.config), []))
    (machine.programs / "lvm_my-vg").mkdir()
    *_, line = check_array_wait(load(machine.config), [])
    assert ("resets itself" in line.what, "set cache_survives = true" in line.do) == (True, True)


def test_volumes_and_the_fence_share_the_note_of_their_disk(machine, cached):
    assert machine.set_up(cached) == 0
    machine.multipathd("180 chk")
    lower = Path(cached).resolve().name
    mounts = [FstabLine(1, machine.mapped(f"dm-{number}", f"LVM-{number}", lower), ()) for number in (1, 2)]
    for mounted in ([], mounts):
        (line,) = check_array_wait(load(machine.config), mounted)
        assert "volatile write cache" in line.what


def test_the_cache_of_a_virtual_disk_is_no_matter_of_the_wait(machine):
    disk = machine.disk("vda")
    machine.report_cache("vda")
    assert not notes(disk)


@pytest.mark.parametrize(
    ("cache", "neighbour", "flags", "after"),
    [
        ("write through", "write through", (), "-1"),
        ("write back", "write through", (), "-1"),
        ("write back", "write back", (), "120"),
        ("write back", "write back", ("--cache-survives",), "-1"),
    ],
)
def test_nvme_stops_failing_early_unless_a_cache_is_left_unprotected(machine, cache, neighbour, flags, after):
    """Proxmox VE connects with these time-outs."""
    machine.namespace("nvme0n2", "2")
    machine.report_cache("nvme0n2", neighbour)
    disk, controller = machine.namespace("nvme0n1", "1").path, machine.sys / "nvme0n1/device/nvme0"
    for name, value in (("ctrl_loss_tmo", "off"), ("fast_io_fail_tmo", "120"), ("subsysnqn", "nqn.array")):
        (controller / name).write_text(value)
    assert ("fence setup nvme" in notes(disk, "nvme_reservations")[0].do) == (neighbour == "write through")
    machine.report_cache("nvme0n1", cache)
    assert machine.set_up(*flags, disk, kind="nvme") == 0
    assert block.attribute(controller, "fast_io_fail_tmo") == after
    rule = nvme.UDEV_RULES.read_text()
    assert ("ctrl_loss_tmo" in rule, "fast_io_fail_tmo" in rule) == (True, after == "-1")
    assert survives(machine) == (bool(flags) if cache == "write back" else None)


@pytest.mark.parametrize(
    ("interval", "timeout", "is_refused"), [(5, 5, False), (10, 10, False), (10, 15, True), (0, 0, True)]
)
def test_pings_that_are_off_or_slow_are_refused_with_a_volatile_cache(machine, capsys, interval, timeout, is_refused):
    disk = machine.iscsi("sda", "1")
    (connection := machine.sys / "session1/connection1:0/iscsi_connection/connection1:0").mkdir(parents=True)
    for name, seconds in (("recv_tmo", interval), ("ping_tmo", timeout)):
        (connection / name).write_text(f"{seconds}\n")
    assert machine.set_up(disk) == 0
    machine.report_cache("sda")
    assert machine.set_up(disk) == is_refused
    assert (f"noop_out_timeout is {timeout}" in capsys.readouterr().err) == is_refused
    lines = check_array_wait(load(machine.config), [FstabLine(1, disk, ())])
    assert ["noop_out_interval" in line.what for line in lines if line.grade == "wrong"] == [True] * is_refused
    assert machine.set_up("--cache-survives", disk) == 0
    assert not list(check_array_wait(load(machine.config), [FstabLine(1, disk, ())]))
    assert block.attribute(connection, "ping_tmo") == str(timeout)


@pytest.mark.parametrize(
    ("state", "pings", "fast_fail", "remedies"),
    [
        ("standby", 5, 5, ()),
        ("standby", 5, 10, ()),
        ("standby", 10, 5, ("noop_out_interval",)),
        ("standby", 5, 15, ("set fast_io_fail_tmo",)),
        ("standby", 10, 15, ("set fast_io_fail_tmo", "noop_out_interval")),
        ("active/non-optimized", 10, 15, ()),
    ],
)
def test_with_a_path_on_standby_the_failover_has_to_begin_in_time(machine, state, pings, fast_fail, remedies):
    for session, name in enumerate(("sda", "sdb"), 1):
        machine.iscsi(name, str(session), session, fast_fail)
        (connection := machine.sys / f"session{session}/connection1:0/iscsi_connection/connection1:0").mkdir(
            parents=True
        )
        for setting in ("recv_tmo", "ping_tmo"):
            (connection / setting).write_text(f"{pings}\n")
    machine.mapped("dm-0", "mpath-31", "sda", "sdb")
    (block.in_sysfs("sdb") / "device/access_state").write_text(f"{state}\n")
    why, do = cached_disks.late_detection([block.in_sysfs("dm-0")]) or ("", "")
    assert (f"only after {2 * pings + fast_fail} s" in why) == bool(remedies)
    assert tuple(each for each in ("set fast_io_fail_tmo", "noop_out_interval") if each in do) == remedies


@pytest.mark.parametrize(("kato", "is_refused"), [(5, False), (30, True), (0, True)])
def test_so_is_a_keep_alive_of_nvme(machine, capsys, kato, is_refused):
    disk = machine.namespace("nvme0n1", "1").path
    (machine.sys / "nvme0n1/device/nvme0/kato").write_text(f"{kato}\n")
    machine.report_cache("nvme0n1")
    assert machine.set_up(disk, kind="nvme") == is_refused
    assert ("keep-alive-tmo" in capsys.readouterr().err) == is_refused


@pytest.mark.parametrize("flag", ["--cache-survives", "--cache-is-volatile"])
def test_a_yes_holds_for_further_disks_of_its_array_only(machine, capsys, flag):
    first, sibling = machine.iscsi("sda", "1"), machine.iscsi("sdb", "2")
    plain, second = machine.iscsi("sdc", "3", session=2), machine.iscsi("sdd", "4", session=2)
    for name in ("sda", "sdb", "sdd"):
        machine.report_cache(name)
    assert machine.set_up("--cache-survives", first) == machine.set_up(sibling) == machine.set_up(plain) == 0
    before = machine.config.read_text()
    assert (machine.set_up(second), machine.config.read_text()) == (1, before)
    said = capsys.readouterr().err
    assert (second in said, first in said, "--cache-is-volatile" in said) == (True, False, True)
    assert machine.set_up(flag, second) == machine.set_up(second) == 0
    assert survives(machine) == (flag == "--cache-survives")


def test_a_terminal_is_asked_again_for_a_second_array(machine, monkeypatch):
    disks = machine.iscsi("sda", "1"), machine.iscsi("sdb", "2", session=2)
    machine.report_cache("sda")
    machine.report_cache("sdb")
    assert machine.set_up("--cache-survives", disks[0]) == 0
    keyboard, terminal = pty.openpty()
    with os.fdopen(keyboard, "w") as keys, os.fdopen(terminal) as stdin:
        monkeypatch.setattr(sys, "stdin", stdin)
        keys.write("\ny\n")
        keys.flush()
        assert main(["fence", "setup", "scsi", "--config", str(machine.config), disks[1]]) == 0
    assert survives(machine) is False


@pytest.mark.parametrize(
    ("theirs", "fails"), [({"naa.1": False}, True), ({"naa.1": True}, False), ({"naa.2": False}, False), ({}, False)]
)
def test_the_check_fails_if_a_peer_has_given_the_opposite_answer_for_a_disk(machine, cached, theirs, fails):
    assert machine.set_up("--cache-survives", cached) == 0
    config, nodes = load(machine.config), {n: ConfiguredNode(n, f"n{n}", f"10.0.0.{n}") for n in (1, 2)}
    engine = EngineUp("demo", 1, tuple(nodes.values()))
    view = CheckMessage("look!", "1/7", nodes=nodelist(engine.nodes), caches=theirs)
    (line,) = peers._views(config, engine, nodes, {2: CheckMessage.decode(view.encode())})
    assert (line.grade == "wrong", "naa.1 to survive a crash of the array, but n2 does not" in line.what) == (
        fails,
    ) * 2


def test_the_daemon_asks_only_the_fence_disks_whether_they_keep_their_keys(machine):
    names = [machine.iscsi(name, wwn) for name, wwn in (("sda", "1"), ("sdb", "2"), ("sdc", "3"), ("sdd", "4"))]
    kept, forgetful, silent = (Lun(Path(name)) for name in names[:3])
    assert machine.set_up(*names[:3]) == 0
    kept.set(aptpl=True)
    forgetful.set(capable=False)
    silent.set(fails={"capabilities": 5})
    disks = [kernel.ArrayDisk(block.in_sysfs(name), Path(name).resolve().name, "", cached=False) for name in names]

    def forgets():
        return {disk.title: it for disk, it in kernel.persistence(load(machine.config).fencing, "n1", disks).items()}

    assert forgets() == {"sda": False, "sdb": True, "sdd": False}
    Path(names[1]).unlink()
    assert forgets() == {"sda": False}
