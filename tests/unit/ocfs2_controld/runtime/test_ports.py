"""What the daemon's handshake says about its configuration."""

from pathlib import Path

import pytest

from libo2cb.choose import choose_kernel, choose_tree
from libo2cb.config import Config, parse
from libo2cb.daemon.logs import Logger, Origin
from libo2cb.kernel.dlm.port import Transport
from libo2cb.sandbox.kernel.dlm.fs import SandboxDlm
from libo2cb.sandbox.kernel.tree import boot
from ocfs2_controld.drivers.dlm.driver import DLM
from ocfs2_controld.drivers.links.driver import LINKS
from ocfs2_controld.runtime.ports import settings
from protocol.blocks import decode
from protocol.handshake import LOCK_MANAGER

CLUSTER = "kernel/config/dlm/cluster"


def configured(home: Path, driver: str) -> Config:
    """A configuration with this driver, also one that cannot be written yet."""
    config = parse(
        f"""
        cluster.port = 7790
        engine = {{kind = "sandbox", hub = "{home}/hub", node = "n1"}}
        kernel = {{driver = "sandbox", root = "{home}/kernel"}}
        fencing.kind = "none"
        """
    )
    return config.model_copy(update={"kernel": config.kernel.model_copy(update={"driver": driver})})


def test_dlm_handshake_matches_the_kernels_transport_and_port(tmp_path: Path) -> None:
    boot(tmp_path)
    config = configured(tmp_path, "dlm")
    choose_tree(config, choose_kernel(config)).create_cluster("demo")
    protocol, port = (int(SandboxDlm(tmp_path).read(f"{CLUSTER}/{name}")) for name in ("protocol", "tcp_port"))
    output = decode(settings(config, DLM, Logger(Origin("ocfs2_controld", "1"))).blocks)[LOCK_MANAGER]
    assert output.decode() == f"dlm {Transport(protocol).name.lower()} {port}"


@pytest.mark.parametrize("driver", ["links", "classic", "sandbox"])
def test_other_drivers_send_no_lock_manager_block(tmp_path: Path, driver: str) -> None:
    output = settings(configured(tmp_path, driver), LINKS, Logger(Origin("ocfs2_controld", "1"))).blocks
    assert LOCK_MANAGER not in decode(output)
