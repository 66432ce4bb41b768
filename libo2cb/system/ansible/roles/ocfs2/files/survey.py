"""Prints, as JSON, what the role has to know of a host. It changes nothing, and prints no secret.

Its argument is what the inventory wants of the host, as JSON in base64. It needs only Python's standard library.
"""

import base64
import hashlib
import json
import os
import re
import socket
import subprocess
import sys
import tomllib
from pathlib import Path
from typing import Any, Final

CONF: Final = Path("/etc/corosync/corosync.conf")
KEY: Final = Path("/etc/corosync/authkey")
CONTROLD: Final = Path("/etc/ocfs2/controld.toml")
MARK: Final = "# Written by the Ansible role ocfs2."
PACKAGE: Final = "ocfs2-controld"
TOOLS: Final = {"scsi": "sg3-utils", "nvme": "nvme-cli"}
SECONDS: Final = 120


def output(*command: str, codes: tuple[int, ...] | None = (0,)) -> str | None:
    """What a command prints; None if it is missing, hangs, or exits with another code."""
    environment = {**os.environ, "LC_ALL": "C", "PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
    try:
        done = subprocess.run(command, capture_output=True, env=environment, timeout=SECONDS, check=False)  # noqa: S603
    except (OSError, subprocess.TimeoutExpired):
        return None
    return done.stdout.decode(errors="replace") if codes is None or done.returncode in codes else None


def content(path: Path) -> bytes | None:
    """That of a file; None if there is none. Any other error ends the survey, since a guess would not be safe."""
    try:
        return path.read_bytes()
    except FileNotFoundError:
        return None


def is_sample(cluster: list[str], addresses: list[str]) -> bool:
    """Whether these are the names and addresses of the cluster that Debian's package of corosync starts."""
    return (cluster, addresses) == (["debian"], ["127.0.0.1"])


def corosync_file() -> dict[str, str]:
    """Whose corosync.conf is. Only the role's own is shown, because another one may contain the key."""
    text = (content(CONF) or b"").decode(errors="replace")
    if MARK in text:
        return {"owner": "role", "text": re.sub(r"(?m)^(\s*key\s*:).*", r"\1", text)}
    names, addresses = (re.findall(rf"(?m)^\s*{key}\s*:\s*(\S+)", text) for key in ("cluster_name", "ring0_addr"))
    is_free = not text.strip() or is_sample(names, addresses)
    return {"owner": "nobody" if is_free and not CONF.is_symlink() else "other", "text": ""}


def running_corosync() -> dict[str, str] | None:
    """The keys of its cmap that describe the cluster; None if it does not run, or runs Debian's sample."""
    cmap = output("corosync-cmapctl")
    if cmap is None:
        if output("systemctl", "is-active", "corosync") is not None:
            sys.exit("corosync runs, but does not answer corosync-cmapctl. See: journalctl -u corosync")
        return None
    wanted = r"totem\.cluster_name|totem\.config_version|nodelist\.node\.\S+|runtime\.members\.\d+\.status"
    keys = dict(re.findall(rf"(?m)^({wanted}) \(\w+\) = (.*)", cmap))
    addresses = [value for key, value in keys.items() if key.endswith(".ring0_addr")]
    local = re.search(r"(?m)^runtime\.votequorum\.this_node_id \(\w+\) = (\d+)", cmap)
    keys["local"] = local[1] if local else ""
    return None if is_sample([keys.get("totem.cluster_name", "")], addresses) else keys


def kind_of(device: Path) -> str:
    """Whether the disks under a device in sysfs are "scsi" or "nvme"."""
    lower = [kind_of(each) for each in device.glob("slaves/*")]
    return "nvme" if device.name.startswith("nvme") or "nvme" in lower else "scsi"


def count_keys(path: str, kind: str) -> int | None:
    """How many reservation keys a disk has; None if that cannot be read."""
    if kind == "nvme":
        # Over a fabric only the extended report is valid.
        report = ("nvme", "resv-report", "-o", "json", path)
        found = re.search(r'"(?:regctl|regstrnt)"\s*:\s*(\d+)', output(*report, "--eds") or output(*report) or "")
        return int(found[1]) if found else None
    # The first command after a change gets a unit attention.
    command = ("sg_persist", "--no-inquiry", "--in", "--read-keys", path)
    text = output(*command) or output(*command) or ""
    found = re.search(r"(\d+|NO) registered reservation key", text)
    return None if found is None else 0 if found[1] == "NO" else int(found[1])


def signatures(path: str) -> list[str] | None:
    """Those on a disk, whatever this host has cached of it; None if it cannot be read."""
    try:
        with Path(path).open("rb", buffering=0) as device:
            os.posix_fadvise(device.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            device.read(512)  # wipefs takes a disk that it cannot read for one without signatures
    except OSError:
        return None
    found = output("wipefs", "--no-act", "--noheadings", "--output=TYPE", path)
    return None if found is None else sorted(set(found.split()))


def installed_versions(*packages: str) -> dict[str, tuple[str, bool]]:
    """The version of each package that dpkg has, and whether its installation is complete."""
    form = "${Package} ${db:Status-Status} ${Version}\n"
    rows = (line.split() for line in (output("dpkg-query", "-W", "-f", form, *packages, codes=None) or "").splitlines())
    return {row[0]: (row[2], row[1] == "installed") for row in rows if row[1] not in {"not-installed", "config-files"}}


def status() -> dict[str, Any] | None:
    """The part of `ocfs2_ctl status` that the role needs; None if ocfs2_controld does not answer."""
    found = json.loads(output("ocfs2_ctl", "status", "--json", codes=None) or "{}")
    if not (report := found.get("ocfs2")):
        return None
    lost = [*report["unfenced"], *(each for group in report["groups"] for each in group["lost"])]
    unfenced = sorted({each["name"] for each in lost if not each["fenced"]})
    return {"states": found["node_states"], "unfenced": unfenced, "changed_keys": found["changed_keys"]}


def survey(wanted: dict[str, Any]) -> dict[str, Any]:
    """See the module's docstring."""
    config = tomllib.loads((content(CONTROLD) or b"").decode("utf-8-sig"))
    fences = config.get("fencing", {}).get("kind", "manual") != "manual"
    fence_disks: dict[str, list[str]] = {}
    disks, file = {}, corosync_file()
    # Only the founding of a cluster depends on what the disks hold, and a disk that is in use may hang.
    is_founded = fences and file["owner"] != "nobody"
    for path in dict.fromkeys((*wanted["disks"], *(each["device"] for each in wanted["volumes"]))):
        if Path(path).is_block_device():
            number = Path(path).stat().st_rdev
            kind = kind_of(Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}").resolve())
            disks[path] = {} if is_founded else {"keys": count_keys(path, kind), "signatures": signatures(path)}
            if path in wanted["disks"]:
                fence_disks.setdefault(kind, []).append(path)
    needed = ["corosync", *(TOOLS[kind] for kind in fence_disks), *(["gfs2-utils"] if wanted["gfs2"] else [])]
    versions = installed_versions(PACKAGE, *needed)
    version, is_complete = versions.get(PACKAGE, ("", False))
    key, running = content(KEY), running_corosync()
    interfaces = json.loads(output("ip", "-json", "address") or "[]")
    return {
        "wanted": wanted,
        "hostname": socket.gethostname().partition(".")[0],
        "addresses": [each["local"] for card in interfaces for each in card.get("addr_info", ())],
        "proxmox": Path("/usr/bin/pvecm").exists(),
        "file": file,
        "key": "" if key is None else hashlib.sha256(key).hexdigest()[:16],
        "running": running,
        "lockspaces": sorted(each.name for each in Path("/sys/kernel/dlm").glob("*")),
        "lacking": [name for name in needed if not versions.get(name, ("", False))[1]],
        "version": version,
        "complete": is_complete,
        "newer": bool(version) and output("dpkg", "--compare-versions", version, "gt", wanted["version"]) is not None,
        "fences": fences,
        "diskless": config.get("node", {}).get("diskless", False),
        "disks": disks,
        "fence_disks": fence_disks,
        "status": status() if running and is_complete else None,
    }


if __name__ == "__main__":
    json.dump(survey(json.loads(base64.b64decode(sys.argv[1]))), sys.stdout)
