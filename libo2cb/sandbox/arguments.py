"""Arguments of the `o2cb_sandbox` commands. Each is validated here, so that a mistake is not silently misread."""

import argparse
import os
from ipaddress import ip_address
from pathlib import Path
from typing import Final

from libo2cb.config import ConfigError, load
from libo2cb.errors import InvalidClusterName
from libo2cb.kernel.limits import REMEDIES, check_cluster_name
from libo2cb.sandbox.homes import SandboxError

HOME: Final = "O2CB_SANDBOX_HOME"
DAEMONS: Final = ("o2cb_controld", "ocfs2_controld")
TWO: Final = 2
_OPTIONS: Final = {
    "cluster.port": "--port",
    "timeouts.mount": "--mount-timeout",
    "timeouts.grace": "--grace",
    "timeouts.join_delay": "--join-delay",
}


def add_up_arguments(up: argparse.ArgumentParser) -> None:
    """Add the arguments of `up`."""
    up.add_argument("directory", nargs="?", help="the sandbox's directory, as with --home")
    up.add_argument("--nodes", type=int, default=3, help="number of nodes (default 3)")
    text = "the simulated kernel: dlm, as on real nodes; the default is links, which stands for a patched kernel"
    up.add_argument("--driver", type=str.lower, choices=("links", "dlm"), default="links", help=text)
    up.add_argument("--fencing", choices=("command", "manual", "none"), default="command")
    up.add_argument("--seed", type=int, default=0, help="random seed for the skew between membership and CPG events")
    up.add_argument(
        "--cluster",
        type=cluster,
        default="demo",
        help="the cluster name, as stored in its volumes (default: demo)",
    )
    up.add_argument(
        "--two-node", action="store_true", help="with two nodes: one has quorum alone once both have been members"
    )
    up.add_argument("--port", type=int, default=7777)
    up.add_argument("--mount-timeout", type=float, default=300.0, metavar="SECONDS")
    up.add_argument("--grace", type=float, default=30.0, metavar="SECONDS")
    up.add_argument("--join-delay", type=float, default=30.0, metavar="SECONDS")


def default_home() -> str:
    """Return the default sandbox directory."""
    return os.environ.get(HOME) or str(Path.home() / ".o2cb_sandbox")


def home(option: str | None, directory: str | None) -> Path:
    """Return the sandbox directory: DIR of `up DIR`, else --home, else the default.

    Raises:
        SandboxError: DIR and --home differ, or DIR is a number and was probably meant as the node count.
    """
    if directory is None:
        return Path(os.path.abspath(option or default_home()))  # noqa: PTH100 (resolve() follows symlinks, which may lengthen it)
    path = Path(os.path.abspath(directory))  # noqa: PTH100 (as above)
    if directory.isdigit() and not path.exists():
        raise SandboxError(
            f"up {directory} names the directory {path}: for {directory} nodes use --nodes {directory}, and for that"
            f" directory ./{directory}"
        )
    if option is not None and Path(os.path.abspath(option)) != path:  # noqa: PTH100 (as above)
        raise SandboxError(f"--home {option} and up {directory} name different directories: use only one")
    return path


def names(text: str) -> tuple[str, ...]:
    """Parse a comma-separated list of names."""
    return tuple(name.strip() for name in text.split(",") if name.strip())


def listeners(text: str) -> list[str]:
    """Parse the order in which the daemons receive events; "-" means no order.

    Raises:
        ArgumentTypeError: a name is not a daemon and would be waited for in vain, or fewer than two are given.
    """
    found = [] if text == "-" else list(names(text))
    if unknown := [name for name in found if name not in DAEMONS]:
        raise argparse.ArgumentTypeError(
            f'"{unknown[0]}" is not a daemon: use {" and ".join(DAEMONS)}, or - for no order'
        )
    if text != "-" and len(found) < TWO:
        raise argparse.ArgumentTypeError(f'"{text}" alone is not an order: name both daemons, in order')
    return found


def address(text: str) -> str:
    """Parse a nodelist address. IPv6 is accepted here, although only the dlm driver can use it.

    Raises:
        ArgumentTypeError: it is not an IP address.
    """
    try:
        return str(ip_address(text.strip()))
    except ValueError:
        raise argparse.ArgumentTypeError(f'"{text}" is not an address: use one such as 10.0.0.23') from None


def cluster(text: str) -> str:
    """Validate a cluster name.

    Raises:
        ArgumentTypeError: the name could not be stored on a volume.
    """
    try:
        check_cluster_name(text, REMEDIES["sandbox"])
    except InvalidClusterName as error:
        raise argparse.ArgumentTypeError(error.sentence()) from None
    return text


def check_written(config: Path) -> None:
    """Check that the daemons will accept the configuration that `up` wrote.

    Raises:
        SandboxError: they will not; the message names the option with the invalid value.
    """
    try:
        load(config)
    except ConfigError as error:
        sentences = (f"{_OPTIONS.get(problem.key, problem.key)}: {problem.text}" for problem in error.problems)
        raise SandboxError("; ".join(sentences)) from None
