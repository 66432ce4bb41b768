"""The trees that the suite runs on: the sandbox always, configfs where there is one."""

import errno
import os
import signal
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import pytest

from libo2cb.kernel.o2cb.configfs import CLUSTER_ROOT, RealFs
from libo2cb.kernel.tree import EntryType, TreeFs, TreeKernel
from libo2cb.sandbox.kernel.tree import SandboxFs, boot
from tests.kernel.dlm_lab import DlmLab, dlm_lab

CLUSTER = "o2cbsuite"
REGION = "94A94C12FF614DD894BF9D0CF62F3987"
LOOPBACK = frozenset({"127.0.0.1", "127.0.0.2"})
ON_CONFIGFS = ["configfs"] if Path(CLUSTER_ROOT).is_dir() else []
"""Usually only in a guest, where real/vm/test_configfs.py runs this suite."""


@dataclass(frozen=True, slots=True)
class Lab:
    """A tree without a cluster, and whether its regions allow links."""

    fs: TreeFs
    kernel: TreeKernel
    links: bool


def collected_if(condition: object) -> Callable[[Callable[..., None]], Callable[..., None] | None]:
    """For a test that needs a guest's kernel. A skip on the host would suggest that it has not run anywhere."""
    return lambda test: test if condition else None


def answer(call: Callable[..., object], *arguments: object) -> str:
    """The result of a primitive call: "ok", or the errno's name."""
    try:
        call(*arguments)
    except OSError as refusal:
        return errno.errorcode[refusal.errno or errno.EIO]
    return "ok"


def killed_at(count: int, run: Callable[[], object]) -> bool:
    """Run in a child that is killed just before its count-th audited call; return whether it was killed."""
    child = os.fork()
    if child == 0:
        left = count

        def strike(_event: str, _arguments: object) -> None:
            nonlocal left
            left -= 1
            if left == 0:
                os.kill(os.getpid(), signal.SIGKILL)

        sys.addaudithook(strike)
        try:
            run()
        finally:
            os._exit(0)
    return os.WIFSIGNALED(os.waitpid(child, 0)[1])


def sweep(fs: TreeFs) -> None:
    """Remove the suite's own cluster, whatever a failed test left in it."""
    for group, holds in (("heartbeat", EntryType.LINK), ("node", None)):
        with suppress(FileNotFoundError):
            for entry in fs.listdir(f"{CLUSTER}/{group}"):
                if entry.what is not EntryType.DIRECTORY:
                    continue
                path = f"{CLUSTER}/{group}/{entry.name}"
                for inner in fs.listdir(path):
                    if inner.what is holds:
                        fs.unlink(f"{path}/{inner.name}")
                fs.rmdir(path)
    with suppress(FileNotFoundError):
        fs.rmdir(CLUSTER)


def _allows_links(fs: TreeFs) -> bool:
    fs.mkdir(CLUSTER)
    fs.mkdir(f"{CLUSTER}/heartbeat/{REGION}")
    output = answer(fs.symlink, f"{CLUSTER}/node/nobody", f"{CLUSTER}/heartbeat/{REGION}/nobody")
    sweep(fs)
    return output != "EPERM"


@pytest.fixture(params=["sandbox", *ON_CONFIGFS])
def lab(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Lab]:
    """A tree without a cluster."""
    fs: TreeFs
    if request.param == "sandbox":
        boot(tmp_path, LOOPBACK)
        fs = SandboxFs(tmp_path)
    else:
        if os.geteuid() != 0:
            pytest.skip("configfs needs root")
        fs = RealFs()
        if others := [entry.name for entry in fs.listdir("") if entry.name != CLUSTER]:
            pytest.skip(f"this kernel already has cluster {others[0]}, and allows only one")
        sweep(fs)
    yield Lab(fs, TreeKernel(fs), _allows_links(fs))
    sweep(fs)
    assert fs.listdir("") == []


@pytest.fixture
def dlm(tmp_path: Path) -> Iterator[DlmLab]:
    """An empty fs/dlm."""
    with dlm_lab(tmp_path) as lab:
        yield lab


@pytest.fixture
def fresh_dlm(tmp_path: Path) -> Iterator[DlmLab]:
    """An fs/dlm that has never been used."""
    with dlm_lab(tmp_path, fresh=True) as lab:
        yield lab


@pytest.fixture
def cluster(lab: Lab) -> Lab:
    """A tree with the suite's cluster."""
    lab.fs.mkdir(CLUSTER)
    return lab


@pytest.fixture
def linking(cluster: Lab) -> Lab:
    """A tree with the suite's cluster, nodes n1 and n2, and a region, where regions allow links."""
    if not cluster.links:
        pytest.skip("the regions of this kernel allow no links: it lacks the user heartbeat")
    make_node(cluster.fs, "n1", 1, "127.0.0.1")
    make_node(cluster.fs, "n2", 2, "127.0.0.2")
    cluster.fs.mkdir(f"{CLUSTER}/heartbeat/{REGION}")
    return cluster


def make_node(fs: TreeFs, name: str, number: int, address: str) -> None:
    """Create a complete node."""
    path = f"{CLUSTER}/node/{name}"
    fs.mkdir(path)
    fs.write(f"{path}/ipv4_port", b"7777")
    fs.write(f"{path}/ipv4_address", address.encode())
    fs.write(f"{path}/num", b"%d" % number)
