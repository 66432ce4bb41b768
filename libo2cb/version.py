"""The release and the versions of its protocols, for --version and bug reports."""

from libo2cb import peer_check as messages
from libo2cb.daemon.cli import VERSION
from libo2cb.status.schema import SCHEMA
from protocol import dlm_tool, group, grow, handshake, health, plocks, reservations, stuck, validation


def protocols() -> dict[str, str]:
    """Return the version of each protocol that this release uses."""
    return {
        "handshake": str(handshake.PROTOCOL_VERSION),
        "group": f"{group.MAJOR}.{group.MINOR}",
        "POSIX locks": f"{plocks.MAJOR}.{plocks.MINOR}",
        "grow": str(grow.VERSION),
        "health": str(health.VERSION),
        "peer check": str(messages.VERSION),
        "reservation keys": str(reservations.VERSION),
        "stuck nodes": str(stuck.VERSION),
        "validation": str(validation.VERSION),
        "dlm_tool": f"{dlm_tool.VERSION >> 16}.{dlm_tool.VERSION & 0xFFFF}",
    }


def describe(command: str) -> str:
    """The output of --version."""
    spoken = (f"{name} protocol {number}" for name, number in protocols().items())
    return "\n".join([f"{command} {VERSION}", *spoken, f"status schema {SCHEMA}"])
