"""What a fence device switches, to find two nodes whose devices switch the same thing. Pure.

B's table is a copy of A's with only the node's name changed. A fence of B then powers off A, and succeeds while B
still writes. Credentials, timing and protocol options are left out: they do not change what is switched.
"""

import re
from collections.abc import Mapping
from typing import Final, Self

from libo2cb.fence.metadata import Metadata
from protocol.frozen import frozen

_ADDRESS: Final = frozenset(
    {"ip", "ipport", "target", "systems_uri", "devices", "logical_domain", "managed", "suborg", "switch", "hmc_version"}
    | {"region", "zone", "project", "project_name", "resourcegroup", "subscriptionid", "cloud", "auth_url", "instance"}
    | {"namespace", "vmware_datacenter", "multicast_address", "channel_address", "kubeconfig", "crn"}
)
"""Options that select a controller, or the scope in which plugs are named."""
_INSTEAD_OF_PLUG: Final = ("key", "uuid", "status_file")
"""Options that name the node by themselves: a reservation key, a virtual machine, the file of fence_dummy."""
_IRRELEVANT: Final = re.compile(r".*(timeout|wait|sleep|delay|retry|verbose|debug|quiet|passw|user|login|_path).*")


@frozen
class Outlet:
    """A controller, and the plugs that a device uses on it.

    Attributes:
        controller: the options that select it.
        plugs: the plugs; one empty name where the controller belongs to a single machine.
    """

    controller: frozenset[tuple[str, str]]
    plugs: frozenset[str]

    @classmethod
    def of(cls, agent: str, options: Mapping[str, str], metadata: Metadata) -> Self:
        """From an agent's program and the options that it is called with, under their current names."""
        given = {name: value for name, value in options.items() if value != metadata.defaults.get(name)}
        plug = next((given[name] for name in (*_INSTEAD_OF_PLUG, "plug", "nodename") if name in given), "")
        if "port_as_ip" in given:
            given["ip"], plug = plug, ""
        elif "port_as_ip" in metadata.options:
            plug = ""  # a machine's own controller ignores the plug
        if metadata.given and (plug or ("ip" in given and "port_as_ip" in metadata.options)):
            controller = {name: value for name, value in given.items() if name in _ADDRESS}
        else:  # we do not know which options address the node
            controller = {name: value for name, value in given.items() if not _IRRELEVANT.fullmatch(name)}
            controller.pop("plug", None)
        if "ip" in controller:
            controller["ip"] = controller["ip"].casefold().strip("[].")  # whichever agent or protocol reaches it
        else:
            controller["agent"] = agent
        plugs = (each.strip() for each in plug.split(options.get("plug_separator") or ","))
        numbered = frozenset(each.lstrip("0") or "0" if each.isdigit() else each for each in plugs)
        return cls(frozenset(controller.items()), numbered)

    def overlaps(self, other: Self) -> bool:
        """Whether switching one also switches the other, or a part of it."""
        return self.controller == other.controller and not self.plugs.isdisjoint(other.plugs)
