"""The kernel drivers: base.py has the interface, and each other module one driver."""

from typing import Final

from o2cb_controld.drivers.base import Driver
from o2cb_controld.drivers.classic import ClassicDriver
from o2cb_controld.drivers.dlm import DlmDriver
from o2cb_controld.drivers.links import LinksDriver, SandboxDriver

DRIVERS: Final[dict[str, Driver]] = {
    "dlm": DlmDriver(),
    "links": LinksDriver(),
    "classic": ClassicDriver(),
    "sandbox": SandboxDriver(),
}
"""The drivers, by the value of kernel.driver."""
