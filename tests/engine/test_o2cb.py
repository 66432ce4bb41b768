"""What is specific to the O2CB engine, with its real threads: a blocked control volume, and its configuration."""

import asyncio
import threading

import pytest

from libo2cb import choose
from libo2cb.config import ConfigError, parse
from libo2cb.engine.o2cb import ports
from libo2cb.engine.o2cb.directory import VolumeDirectory
from libo2cb.engine.o2cb.requirements import O2cbSetup
from libo2cb.engine.port import ChannelDown, ChannelRing, Configured, Delivered, EngineDown, EngineUp
from libo2cb.kernel import mounts
from libo2cb.kernel.dlm.nodes import DlmNodes
from libo2cb.sandbox.kernel.dlm.fs import SandboxDlm
from libo2cb.sandbox.kernel.tree import boot
from tests.engine.adapters import listeners, o2cb

CONFIGURATION = 'engine = { kind = "o2cb", volume = "/srv/control" }\nkernel.driver = "dlm"\n'


def has(kind):
    return lambda events: any(isinstance(event, kind) for event in events)


def test_a_frozen_volume_is_noted_then_reported_as_down_and_old_messages_are_not_sent_later(monkeypatch):
    thawed, read_link = threading.Event(), VolumeDirectory.read_link
    thawed.set()
    monkeypatch.setattr(VolumeDirectory, "read_link", lambda *args: thawed.wait() and read_link(*args))

    async def run():
        async with listeners(o2cb) as cluster:
            with monkeypatch.context() as patch:
                patch.setattr(ports, "SLOW_SECONDS", 0.2)
                (_, members), (port, channel) = await cluster.membership(1), await cluster.channel(1)
                thawed.clear()
                await members.until(lambda events: any(isinstance(e, Configured) and e.notes for e in events))
                port.send(b"before")
                patch.setattr(O2cbSetup, "longest_stall", 0.0)
                assert "has not answered" in (await members.until(has(EngineDown)))[-1].reason
                await channel.until(has(ChannelDown))
            thawed.set()
            await members.until(has(EngineUp))
            await channel.until(has(ChannelRing))
            port.send(b"after")
            assert [e.payload for e in await channel.until(has(Delivered)) if isinstance(e, Delivered)] == [b"after"]

    try:
        asyncio.run(run())
    finally:
        thawed.set()


def test_a_channel_with_too_many_queued_messages_goes_down_and_joins_again(monkeypatch):
    async def run():
        async with listeners(o2cb) as cluster:
            port, channel = await cluster.channel(1)
            monkeypatch.setattr(ports, "MAX_QUEUED_MESSAGES", 0)
            port.send(b"one too many")
            events = await channel.until(has(ChannelRing))
            assert events[0] == ChannelDown("0 messages wait for the control volume")

    asyncio.run(run())


def test_rules_10_and_12_defaults_match_those_of_o2cb():
    config = parse(CONFIGURATION)
    assert (config.cluster.port, config.timeouts.grace, config.fencing.kind) == (21064, 240, "heartbeat")
    config = parse(CONFIGURATION + 'timeouts.grace = 400\nfencing.kind = "manual"')
    assert (config.timeouts.grace, config.timeouts.join, config.fencing.kind) == (400, 60, "manual")


@pytest.mark.parametrize(
    ("text", "key"),
    [
        (CONFIGURATION.replace('"dlm"', '"classic"'), "kernel.driver"),
        (CONFIGURATION.replace(', volume = "/srv/control"', ""), "engine.volume"),
        (CONFIGURATION.replace('"o2cb"', '"corosync"'), "engine.volume"),
        ('engine.kind = "corosync"\nkernel.driver = "dlm"\nfencing.kind = "heartbeat"', "fencing.kind"),
    ],
)
def test_configuration_that_conflicts_with_the_engine_is_refused(text, key):
    with pytest.raises(ConfigError) as refusal:
        parse(text)
    assert [problem.key for problem in refusal.value.problems] == [key]


def test_rule_11_classic_mounts_are_ignored(monkeypatch):
    monkeypatch.setattr(mounts, "_read_table", lambda: b"9 1 8:1 / /srv/control rw - ocfs2 /dev/sda1 rw\n")
    assert choose.choose_mounts(parse('engine.kind = "corosync"\nkernel.driver = "dlm"')).mounts()
    assert not choose.choose_mounts(parse(CONFIGURATION)).mounts()


def test_rule_11_the_cluster_stack_stays_o2cb(tmp_path):
    boot(tmp_path / "n1")
    config = parse(f'{CONFIGURATION}kernel.root = "{tmp_path}/n1/kernel"')
    choose.choose_tree(config, choose.choose_kernel(config)).create_cluster("demo")
    assert DlmNodes(SandboxDlm(tmp_path / "n1")).stack() == "o2cb"
