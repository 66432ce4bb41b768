"""o2cb_controld: keeps the kernel's node entries in step with corosync, and never changes one that is in use."""

from libo2cb.daemon.imports import lean

with lean():
    import asyncio
    import os
    import sys
    import uuid
    from collections.abc import Sequence
    from typing import Final

    from libo2cb import choose
    from libo2cb.choose import choose_kernel, choose_mounts, choose_tree
    from libo2cb.config import Config, ConfigError
    from libo2cb.daemon import cli, dlm_claim, memory
    from libo2cb.daemon.last_end import LastEnd
    from libo2cb.daemon.logs import LineRing, Logger, Origin
    from libo2cb.daemon.pidfile import PidFile, PidFileError
    from libo2cb.errors import O2cbError
    from libo2cb.kernel.locks import LockDirectory
    from libo2cb.kernel.processes import set_program_name
    from o2cb_controld.runtime.daemon import Daemon, Ports
    from o2cb_controld.runtime.kernel import KernelExecutor

NAME: Final = "o2cb_controld"


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the daemon and return its exit code."""
    options = cli.parse(NAME, "Keeps the node tree in the kernel as the cluster engine says.", arguments)
    try:
        config = cli.configure(options)
        set_program_name(NAME)
        with (
            PidFile.take(config.sockets.run / f"{NAME}.pid"),
            LastEnd(config.sockets.run, NAME) as end,
            dlm_claim.claimed(config),
        ):
            return _serve(config, end)
    except O2cbError as error:
        cli.fail(NAME, error.sentence())
    except (ConfigError, PidFileError, OSError) as error:
        cli.fail(NAME, error)


def _serve(config: Config, end: LastEnd) -> int:
    memory.tune()
    kernel = choose_kernel(config)
    origin = Origin(NAME, uuid.uuid4().hex[:8], choose.boot_id(config, kernel), config.engine.node or "")
    ring = LineRing(config.status.ring)
    logger = Logger(origin, form=config.log.format, level=config.log.level, ring=ring, hear=end.hear)
    locks = LockDirectory(config.sockets.run)
    executor = KernelExecutor(choose_tree(config, kernel), choose_mounts(config), locks)
    membership = choose.membership(config, NAME)
    try:
        daemon = Daemon(config, Ports(membership, executor, frozenset({0, os.geteuid()})), logger)
        return asyncio.run(memory.level(daemon.run()))
    finally:
        logger.close()


if __name__ == "__main__":
    sys.exit(main())
