"""Refuses an update after which this node could not mount, or would reset for a reason that nobody has accepted.

The package's preinst runs this before dpkg unpacks anything, from an archive of the new release's modules. The exit
code is 3 for a refusal.
"""

import os
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from libo2cb.choose import in_sandbox
from libo2cb.config import DEFAULT_PATH, Config, ConfigError, load
from libo2cb.drivers import traits
from libo2cb.human import some
from libo2cb.kernel import headers, module_files, safe_writes, secure_boot
from libo2cb.kernel.disks import block
from libo2cb.kernel.safe_writes import Obstacle
from libo2cb.volumes import cached_disks, table
from libo2cb.volumes.safe_writes import needed, node_volumes, runs_dlm_controld, served
from libo2cb.volumes.write_cache import COST_OF_NO

EXIT_REFUSED: Final = 3


def objections(config: Config, *, is_booted: bool) -> Iterator[tuple[str, str]]:
    """Yield each reason against the update, with the ways on.

    Args:
        is_booted: the running kernel is this system's own, which it is not in a chroot.
    """
    for fstype in needed(config, node_volumes()):
        if obstacle := _unbuildable(fstype, is_booted=is_booted) or _unloadable(fstype, is_booted=is_booted):
            why = f"{obstacle.why}. Without it, {obstacle.risk}, so the new release would refuse writable mounts"
            yield why, f"{obstacle.do}; or {safe_writes.WAIVE}"
    if disks := _unanswered_caches(config):
        why = f"a volatile write cache is reported for {some(disks)}, and nobody has said whether it survives a crash"
        yes = "write cache_survives = true under [fencing] in controld.toml if it does, as with a battery"
        yield why, f"{yes}; or else cache_survives = false, after which {COST_OF_NO}"


def _unbuildable(fstype: str, *, is_booted: bool) -> Obstacle | None:
    """A module that DKMS has built does not count, because the update replaces it."""
    root = safe_writes.ROOT
    releases = headers.boot_kernels(root)
    if is_booted and not safe_writes.works(fstype):
        releases.append(os.uname().release)
    for release in releases:
        file = module_files.find(root, release, safe_writes.name(fstype))
        is_the_sites_own = file is not None and "dkms" not in file.relative_to(root).parts
        if is_the_sites_own or (headers.has_dkms(root) and headers.has_headers(root, release)):
            continue
        cause = "its headers are" if headers.has_dkms(root) else "DKMS is"
        what = f"the module {safe_writes.name(fstype)} cannot be built for the kernel {release}"
        do = safe_writes.how_to_get_headers(fstype, release)
        return Obstacle(fstype, f"{what}, since {cause} not installed", do)
    return None


def _unloadable(fstype: str, *, is_booted: bool) -> Obstacle | None:
    """DKMS signs both modules with one key, so either shows that the kernel accepts it."""
    root = safe_writes.ROOT
    if not is_booted or not secure_boot.needs_signature(root):
        return None
    is_key_accepted = any(safe_writes.directory(each).exists() for each in safe_writes.RISKS)
    if is_key_accepted or secure_boot.is_enrolled(root):
        return None
    why = f"this kernel accepts only signed modules, as with Secure Boot, and would reject {safe_writes.name(fstype)}"
    do = secure_boot.how_to_enroll(root)
    if not (root / secure_boot.certificate(root).lstrip("/")).exists():
        do = f"{safe_writes.SIGN}; then {do}"
    return Obstacle(fstype, why, do)


def _unanswered_caches(config: Config) -> list[str]:
    """Return the disks for whose outage this node would begin to reset itself."""
    resets = traits(config.kernel.driver).lockspaces and not in_sandbox(config) and not config.node.diskless
    if not resets or config.fencing.cache_survives is not None or runs_dlm_controld():
        return []
    disks = set(cached_disks.of_shared_groups())
    for volume in served(config, node_volumes()):
        if device := table.device_of(volume.source):
            disks.update(cached_disks.cached_array_disks(device))
    return sorted(map(block.title, disks))


def main() -> None:
    """Print the objections, and exit."""
    try:
        config = load(DEFAULT_PATH)
    except ConfigError:
        return  # postinst then leaves the old daemons running, and says why
    found = list(objections(config, is_booted=Path("/run/systemd/system").is_dir()))
    for why, do in found:
        sys.stderr.write(f"ocfs2-controld: not updated, because {why}.\nocfs2-controld:   do: {do}\n")
    if found:
        sys.stderr.write("ocfs2-controld: then repeat the update.\n")
        sys.exit(EXIT_REFUSED)
