"""Configures and calls Debian's fence agents."""

import re

from libo2cb.config import parse
from libo2cb.engine.port import ConfiguredNode
from libo2cb.fence.method import FenceContext, Target
from libo2cb.fence.methods import method_for
from tests.process.lab import until

WORD = "s3 'cr=t#ü"


def fencing(*tables):
    head = '[engine]\nkind = "corosync"\n[kernel]\ndriver = "dlm"\n[fencing]\nkind = "agents"\n'
    return parse(head + "".join(tables)).fencing


def secrets(directory, text=f"password={WORD}\n", encoding="utf-8", mode=0o600):
    (directory / "secret").write_text(text, encoding)
    (directory / "secret").chmod(mode)
    return f'secrets = "{directory}/secret"'


UUID = "5f0c6a52-0d7b-4c1e-9a3f-1b2c3d4e5f60"
NODES = (ConfiguredNode(1, "n1", "10.0.0.1"), ConfiguredNode(2, "n2", "10.0.0.2"))


def context(directory, members=("n1", "n2")):
    return FenceContext("n1", NODES, frozenset(members), directory, directory)


def fence(directory, *tables):
    """Fence n2 with new objects each time, as after a restart of the daemon."""
    return method_for(fencing(*tables), context(directory, ["n1"])).fence(Target("n2"))


def trial(directory, *tables):
    (found,) = method_for(fencing(*tables), context(directory)).test("n2")
    return found


def configure(node, tables):
    text = re.sub(r"(?ms)^\[fencing\].*?(?=^\[[a-z]|\Z)", "", node.home.config.read_text())
    node.home.config.write_text(f"{text}[fencing]\n{tables}")


def typed(node, *words, code=0, environ=None):
    tool = node.tool("hb_ctl", *words, environ=environ)
    assert tool.wait() == code, tool.printed()
    return tool.printed()


def until_action(node, text):
    until(f"{node.name} says {text}", lambda: text in node.ocfs2().model_dump_json())
    assert "ACTION" in typed(node, "-I", code=2)


HEAD = '[engine]\nkind = "corosync"\n[kernel]\ndriver = "dlm"\n[fencing]\nkind = "agents"\n'
