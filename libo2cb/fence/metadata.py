"""What a fence agent says about itself when it is called with action=metadata."""

import re
from typing import Final
from xml.etree import ElementTree as ET

from libo2cb.config.fencing import option_name
from protocol.frozen import EMPTY, FrozenMap, frozen

_OLD_NAMES: Final = {"port": "plug", "ipaddr": "ip", "login": "username"}
"""Agents from before the attribute `obsoletes` know only these older names."""


@frozen
class Metadata:
    """An agent's options and actions. The defaults are for a program that gives no metadata.

    Option names are in the form that `option_name` gives.

    Attributes:
        options: their names; empty if unknown.
        actions: what it can do.
        unfences: it cuts a node off from the storage, and must let it in again after each boot.
        given: the program gave metadata.
        name: the agent's own name, whatever the file or a wrapper is called.
        spellings: each option as the agent spells it, such as resourceGroup.
        defaults: the values of options that are not set.
        renamed: the current name of each deprecated option.
    """

    options: frozenset[str] = frozenset()
    actions: frozenset[str] = frozenset({"on", "off", "status", "monitor"})
    unfences: bool = False
    given: bool = False
    name: str = ""
    spellings: FrozenMap[str, str] = EMPTY
    defaults: FrozenMap[str, str] = EMPTY
    renamed: FrozenMap[str, str] = FrozenMap(_OLD_NAMES)


def parse_metadata(output: str) -> Metadata | None:
    """The metadata in an agent's output, which may also hold warnings; None if it is there but damaged."""
    if "<resource-agent" not in output:
        return Metadata()
    found = re.search(r"<resource-agent\b.*</resource-agent>", output, re.DOTALL)
    try:
        root = ET.fromstring(found[0] if found else "")  # noqa: S314 (the output of root's own program)
    except ET.ParseError:
        return None
    spellings, defaults, renamed = {}, {}, dict(_OLD_NAMES)
    for parameter in root.iter("parameter"):
        name = option_name(parameter.get("name", ""))
        spellings[name] = parameter.get("name", "").replace("-", "_")
        if (content := parameter.find("content")) is not None and (default := content.get("default")):
            defaults[name] = default
        if old := parameter.get("obsoletes"):
            renamed[option_name(old)] = name
    actions = {each.get("name", ""): each.get("automatic") for each in root.iter("action")}
    return Metadata(
        options=frozenset(spellings),
        actions=frozenset(actions) or Metadata().actions,
        unfences=actions.get("on") == "1",
        given=True,
        name=root.get("name", ""),
        spellings=FrozenMap(spellings),
        defaults=FrozenMap(defaults),
        renamed=FrozenMap(renamed),
    )
