"""Regions and time-outs, on the sandbox's configfs and a directory in place of debugfs."""

import asyncio

import pytest

from libo2cb.config import ConfigError, parse
from libo2cb.engine.port import ChannelDown, ChannelMember, ChannelMembers, Delivered, Reason
from libo2cb.kernel.o2cb.configfs import RealFs
from libo2cb.kernel.o2cb.disk_heartbeat import DiskHeartbeat
from libo2cb.kernel.o2cb.timeouts import read_timeouts, write_timeouts
from libo2cb.kernel.tree import TreeKernel
from libo2cb.sandbox.kernel.home import boot
from libo2cb.sandbox.kernel.tree import SandboxFs
from libo2cb.status.facts import Facts
from libo2cb.status.screens import status
from o2cb_controld.runtime.heartbeat import HeartbeatWatch, RegionLog, Sample, sample
from o2cb_controld.state import State
from protocol import blocks, timeouts
from tests.unit import samples

DEFAULTS = {"dead_threshold": 31, "idle_timeout_ms": 30000, "keepalive_delay_ms": 2000, "reconnect_delay_ms": 2000}


def write(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


def test_each_arrival_and_departure_is_logged_for_its_region_and_listed(tmp_path):
    for number, name in enumerate(("n1", "n2")):
        for key, value in {"num": number, "local": 1 - number, "ipv4_address": "10.0.0.1", "ipv4_port": 7777}.items():
            write(tmp_path / "tree/prod/node" / name / key, f"{value}\n")
    for region, device in (("A", "sdb"), ("B", "sdc"), ("STARTING", "")):
        write(tmp_path / "tree/prod/heartbeat" / region / "dev", device)
    kernel, regions = TreeKernel(RealFs(str(tmp_path / "tree"))), RegionLog()

    def read():
        return sample(kernel, DiskHeartbeat(tmp_path)).regions

    def logged(**live):
        for region, numbers in live.items():
            write(tmp_path / "o2hb" / region / "livenodes", numbers)
        entries = [(entry.event, dict(entry.fields)) for entry in regions.changes(read())]
        return [f"{event} {it['region']} {it.get('name', it.get('number', '-'))}" for event, it in entries]

    assert logged(A="0 1 \n", B="0 \n") == ["heartbeat_up A n1", "heartbeat_up A n2", "heartbeat_up B n1"]
    assert logged(B="0 1 7 \n") == ["heartbeat_up B n2", "heartbeat_up B 7"]
    assert logged(A="0 \n") == ["heartbeat_down A n2"]
    assert logged(A="unreadable") == []
    heartbeat = {"regions": read(), "timeouts": {}}
    report = samples.o2cb().model_validate({**samples.o2cb().model_dump(), "heartbeat": heartbeat})
    rows = [" ".join(line.split()) for line in status(Facts(o2cb=report))]
    assert {"A sdb ? (is debugfs mounted?)", "B sdc n1 n2 7"} <= set(rows)
    assert logged(A="0 \n") == []
    write(tmp_path / "tree/prod/heartbeat/B/dev", "")
    assert logged() == ["heartbeat_stopped B -"]


@pytest.fixture
def kernel(tmp_path):

    boot(tmp_path)
    kernel = TreeKernel(SandboxFs(tmp_path))
    kernel.create_cluster("prod")
    return kernel


def test_timeouts_are_written_in_an_order_that_the_kernel_accepts(kernel):
    for idle, keepalive in ((90000, 60000), (6000, 1000)):
        wanted = {"idle_timeout_ms": idle, "keepalive_delay_ms": keepalive, "dead_threshold": idle // 100}
        write_timeouts(kernel, "prod", wanted)
        assert read_timeouts(kernel, "prod") == DEFAULTS | wanted


def test_timeouts_are_not_changed_while_a_heartbeat_region_exists(kernel):
    kernel.create_region("prod", "A")
    write_timeouts(kernel, "prod", {"idle_timeout_ms": 9000, "dead_threshold": 9})
    assert read_timeouts(kernel, "prod") == DEFAULTS


@pytest.mark.parametrize(
    ("driver", "line", "error"),
    [
        ("dlm", "dead_threshold = 9", "o2cb.dead_threshold: has no effect"),
        ("classic", "keepalive_delay_ms = 30000", "must be less than o2cb.idle_timeout_ms"),
        ("classic", "dead_threshold = 2", "o2cb.dead_threshold"),
    ],
)
def test_timeouts_that_the_kernel_would_reject_are_refused(driver, line, error):
    with pytest.raises(ConfigError, match=f"line 4: .*{error}"):
        parse(f'engine.kind = "corosync"\nkernel.driver = "{driver}"\n[o2cb]\n{line}\n')


class Channel:
    def __init__(self):
        self.sent = asyncio.Queue()
        self.send = self.sent.put_nowait

    async def start(self, sink):
        self.sink = sink

    async def close(self):
        pass


def test_timeout_mismatch_is_dropped_when_the_peer_leaves():
    async def scenario():
        channel, entries, peer = Channel(), [], ChannelMember(2, 4711)
        watch = HeartbeatWatch(lambda: Sample((), DEFAULTS), {"dead_threshold": 9}, channel)
        await watch.start(lambda: State("classic", 7777), entries.append)

        def after(event):
            channel.sink(event)
            return [(it.key, it.other) for it in watch.report().mismatches]

        assert timeouts.decode(await channel.sent.get()) == DEFAULTS
        late = [("dead_threshold", 9)]
        assert after(ChannelMembers((peer,), ((peer, Reason.JOIN),), ())) == late
        assert channel.sent.qsize() == 1
        newer = timeouts.encode(DEFAULTS | {"idle_timeout_ms": 9000}) + blocks.encode({0x7FFF: b"unknown"})
        for end in (ChannelMembers((), (), ((peer, Reason.NODEDOWN),)), ChannelDown(""), Delivered(peer, b"\x10@\0\0")):
            assert after(Delivered(peer, newer)) == [*late, ("idle_timeout_ms", 9000)]
            assert after(end) == late
        assert "is 9 in controld.toml, but 31 in the kernel" in dict(entries[0].fields)["cause"]
        await watch.close()

    asyncio.run(scenario())
