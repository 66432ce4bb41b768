"""A node on a made-up sysfs, for the tests of the fence setups."""

from libo2cb.config import load
from libo2cb.ctl.__main__ import main
from libo2cb.ctl.check import panic
from libo2cb.ctl.check.fence_disks import check_fence_disks
from libo2cb.ctl.setup import nvme, reservations, scsi
from libo2cb.engine.port import ConfiguredNode, EngineUp
from libo2cb.fence.scsi import iscsi_wait
from libo2cb.fence.scsi.tables import MULTIPATH, NVME, SCSI
from tests.real.fence.agents import script
from tests.real.fence.storage import Lun, Storage
from tests.unit.libo2cb.fence.scsi.sysfs import Sysfs


class Machine(Sysfs):
    """Has the stand-ins for the tools in its PATH, and no fence agent."""

    def __init__(self, root, monkeypatch):
        super().__init__(root, monkeypatch)
        self.programs = root / "bin"
        self.programs.mkdir()
        for agent, tool in ((SCSI, "sg_persist"), (MULTIPATH, "mpathpersist"), (NVME, "nvme")):
            # A path is named as in /dev, and leads to its multipath device.
            path = f"for p; do :; done; n=${{p##*/}}; [ -e {self.sys}/$n/holders/dm-0 ] && p={self.dev}/dm-0"
            script(self.programs / tool, f'{path}; exec {Storage(root, agent).tool("n1")} -d "$p" "$@"')
        script(self.programs / "multipathd", f"echo $* >{root}/multipathd")
        self.volume_group()
        monkeypatch.setenv("PATH", f"{self.programs}:/usr/bin:/bin")
        monkeypatch.setattr(reservations, "BY_ID", self.by_id)
        monkeypatch.setattr(scsi, "MULTIPATH_CONF", root / "multipath.conf")
        monkeypatch.setattr(scsi, "MULTIPATH_FILE", root / "conf.d" / "ours.conf")
        monkeypatch.setattr(nvme, "UDEV_RULES", root / "nvme.rules")
        monkeypatch.setattr(iscsi_wait, "LIST", root / iscsi_wait.LIST.relative_to("/"))
        monkeypatch.setattr(iscsi_wait, "RECORD", root / iscsi_wait.RECORD.relative_to("/"))
        monkeypatch.setattr(iscsi_wait, "SESSIONS", root / "sessions")
        monkeypatch.setattr(panic, "SETTING", root / "panic")
        monkeypatch.setattr(panic, "SYSCTL_FILE", root / "panic.conf")
        self.config = root / "controld.toml"
        self.config.write_text(
            f'[engine]\nkind="sandbox"\nhub="{root}/hub"\nnode="n1"\n[kernel]\ndriver="dlm"\nroot="{root}/kernel"\n'
            f'[sockets]\nordering="{root}/o"\nclients="{root}/c"\nrun="{root}"\n[fencing]\nkind = "manual"\n'
        )

    def _add(self, name, directory, link="", **attributes):
        path = super()._add(name, directory, link, **attributes)
        (directory / "queue").mkdir()
        self.report_cache(name, "write through")
        return path

    def report_cache(self, name, kind="write back"):
        (self._devices[name] / "queue/write_cache").write_text(f"{kind}\n")

    def volume_group(self, *disks, attributes="wz--ns", persist=None, lock_args="1.0.0:demo"):
        """Without `persist`, LVM is too old to have that column."""
        column = "exit 5" if persist is None else f"p={persist}:"
        rows = ["wz--n-:local:${p:+:}/dev/vda", *(f"{attributes}:vg:${{p}}{it}" for it in disks)]
        lines = [
            f"case $* in *vg_persist*) {column};; *vg_lock_args*) p={lock_args}:;; esac",
            *(f'echo "  {row}"' for row in rows),
        ]
        script(self.programs / "vgs", "\n".join(lines))

    def namespace(self, name, eui, hosts=("n1",)):
        self._add(name, self.sys / name, f"nvme-eui.{eui}", wwid=f"eui.{eui}")
        for number, host in enumerate(hosts):
            (controller := self.sys / name / "device" / f"nvme{number}").mkdir()
            (controller / "hostid").write_text(f"{host}\n")
        return Lun(self.dev / name)

    def lun(self, name, wwn):
        self.disk(name, wwn)
        return Lun(self.dev / name)

    def set_up(self, *words, kind="scsi"):
        return main(["fence", "setup", kind, "--config", str(self.config), "--yes", *map(str, words)])

    def check(self):
        return [(line.grade, line.what) for line in check_fence_disks(load(self.config).fencing, "n1", None)]

    def multipath_lun(self):
        self.disk("sda", "1"), self.disk("sdb", "1")
        self.mapped("dm-0", "mpath-31", "sda", "sdb")
        return Lun(self.dev / "dm-0")

    def plan(self, *devices, nodes=("n1", "n2"), kind=scsi):
        engine = EngineUp("demo", 1, tuple(ConfiguredNode(n, name, "") for n, name in enumerate(nodes, 1)))
        return kind.plan(load(self.config), self.config, list(map(str, devices)), engine)
