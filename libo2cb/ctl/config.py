"""`ocfs2_ctl config`, which usage/config.py describes."""

import argparse
import json
from collections.abc import Iterator
from typing import Any

from libo2cb.command import common
from libo2cb.config import Config, find_config
from libo2cb.ctl.parser import COMMAND
from libo2cb.ctl.report.secrets import Censor
from libo2cb.ctl.setup.config_edit import toml_pairs
from libo2cb.daemon import running_config
from libo2cb.human import clean
from libo2cb.status.facts import Facts


def run(options: argparse.Namespace) -> int:
    """Print the configuration."""
    config, path = common.configuration(options.config), find_config(options.config)
    tables = Censor(path).redacted(_tables(config))
    facts = common.facts(config, common.REPORT_TIMEOUT)
    differs = dict.fromkeys(silent.daemon for silent in facts.silent) | {
        report.daemon: running_config.differences(config, report.daemon, report.pid) for report in facts.reports
    }
    if options.json:
        common.print_result(json.dumps({"schema": 1, "file": str(path), "config": tables, "differs": differs}))
    else:
        comments = (f"{path}, with its defaults", *_comparison(facts, differs))
        common.print_result("\n".join((*(f"# {clean(text)}" for text in comments), *_toml(tables))))
    return 0


def _tables(config: Config) -> dict[str, Any]:
    """The values as they would be written in the file."""
    tables = config.model_dump(mode="json")
    tables["fencing"]["delay"] = config.fencing.survivor_delay
    for device in tables["fencing"]["device"]:
        device["options"] = dict(device["options"])
    return tables


def _comparison(facts: Facts, differs: dict[str, list[str] | None]) -> Iterator[str]:
    for daemon, keys in sorted(differs.items()):
        if any(silent.daemon == daemon for silent in facts.silent):
            yield f"{daemon} does not answer"
        elif keys is None:
            yield f"what {daemon} runs with is not known: only root can read its record"
        elif keys:
            yield f"{daemon} runs with other values of {', '.join(keys)}; to apply the file: {COMMAND} replace"
        else:
            yield f"{daemon} runs with these values"


def _toml(tables: dict[str, Any]) -> Iterator[str]:
    for name, table in tables.items():
        yield f"\n[{name}]"
        yield from toml_pairs({key: value for key, value in table.items() if key != "device"})
        if unset := [key for key, value in table.items() if value is None]:
            yield f"# not set: {', '.join(unset)}"
        for device in table.get("device", ()):
            yield f"\n[[{name}.device]]"
            yield from toml_pairs(device)
