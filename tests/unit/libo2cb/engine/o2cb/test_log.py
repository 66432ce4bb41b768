"""The log on a real directory: one order, a bounded size, and no damaged record is ever returned."""

import os
import secrets
from concurrent.futures import ThreadPoolExecutor

import pytest

from libo2cb.engine.o2cb import log as logs
from libo2cb.engine.o2cb.directory import VolumeDirectory
from libo2cb.engine.o2cb.log import Log
from libo2cb.engine.o2cb.record import Record, decode, encode
from libo2cb.engine.o2cb.requirements import Unusable
from libo2cb.engine.o2cb.roster import Client, Entry, Roster
from protocol.frozen import FrozenMap

CLIENT = Client("ocfs2_controld", 1, 100, 7, 1)
ROSTER = Roster("log", 3, FrozenMap({1: Entry("boot", True, (("AB", 2**64 - 1),))}), frozenset({CLIENT}))
FORMAT_1 = (
    '{"log":"log","ring":3,"nodes":{"1":["boot",true,[["AB",18446744073709551615]]]},'
    '"clients":[["ocfs2_controld",1,100,7,1]],"writer":[1,100],"sender":["ocfs2_controld",1,100,7,1],'
    '"messages":["AP8="]}'
)


def message(payload):
    return Record(ROSTER, (1, 100), CLIENT, (payload,))


@pytest.fixture
def connect(tmp_path, monkeypatch):
    """Opens the log, and reads its newest record."""
    monkeypatch.setattr(os, "fsync", lambda _: None)
    directory = VolumeDirectory(tmp_path)

    def opened():
        log = Log(directory, lambda: secrets.token_hex(8))
        assert log.read() is not None
        return log

    yield opened
    directory.close()


def write(log, record):
    assert log.append(record)
    assert log.read() == record


def test_the_format_is_stable_and_unknown_keys_are_ignored():
    assert encode(message(b"\0\xff")) == FORMAT_1
    assert decode(FORMAT_1.replace("{", '{"later":1,', 1)) == message(b"\0\xff")
    assert logs._target(5, "b", "a", "{}") == "1 bae74183 b a {}"


@pytest.mark.parametrize("text", ["", "[]", "{}", "[" * 100_000, FORMAT_1.replace("true", "false")], ids=range(5))
def test_invalid_record_is_refused(text):
    with pytest.raises(ValueError, match=r"."):
        decode(text)


def test_racing_writers_read_one_order(connect, tmp_path):
    def race(number):
        log, received = logs_[number], []
        for each in range(30):
            while True:
                received += [record.messages for record in iter(log.read, None)]
                if log.append(message(b"%d.%d" % (number, each) * (2000 if each % 2 else 1))):
                    break
        return received

    with ThreadPoolExecutor() as pool:
        logs_ = list(pool.map(lambda _: connect(), range(3)))
        received = list(pool.map(race, range(3)))
    whole = [
        part + [record.messages for record in iter(log.read, None)] for part, log in zip(received, logs_, strict=True)
    ]
    assert whole[0] == whole[1] == whole[2]
    assert len(set(whole[0])) == 90
    assert [each.name for each in tmp_path.iterdir()] == ["controld"]
    assert len(list(tmp_path.glob("controld/*.*"))) == 45, "the loser of a race removes its file"


def test_log_is_bounded_and_a_reader_that_falls_behind_gets_an_error(connect, tmp_path, monkeypatch):
    monkeypatch.setattr(logs, "KEPT_RECORDS", 20)
    sleeper, writer = connect(), connect()
    (tmp_path / "controld" / "README").touch()
    for _ in range(200):
        write(writer, message(bytes(5000)))
    assert len(list(tmp_path.glob("controld/*"))) <= 2 * (20 + logs.TRIM_INTERVAL) + 1
    assert sleeper.append(message(b"in a place that was trimmed"))
    with pytest.raises(Unusable, match="fallen too far behind"):
        sleeper.read()
    assert connect().position == writer.position


def relink(change):
    def damage(link):
        target = change(os.readlink(link))  # noqa: PTH115 (a Path would drop slashes)
        link.unlink()
        link.symlink_to(target)

    return damage


def make_regular(link):
    link.unlink()
    link.touch()


@pytest.mark.parametrize(
    ("payload", "damage", "why"),
    [
        (b"", relink(lambda target: target.replace('"ring":3', '"ring":4')), "its checksum is wrong"),
        (b"", relink(lambda target: target[:-9]), "its checksum is wrong"),
        (b"", relink(lambda target: target + "\udcff"), "its checksum is wrong"),
        (b"", relink(lambda _: "garbage"), "no valid header"),
        (b"", relink(lambda _: logs._target(2, "b", "other", encode(message(b"")))), "does not follow"),
        (b"", make_regular, "no valid header"),
        (b"", relink(lambda target: "2" + target[1:]), "has format 2, .* update this node"),
        (bytes(5000), lambda link: next(link.parent.glob("2.*")).write_bytes(b"\xff"), "its checksum is wrong"),
        (bytes(5000), lambda link: next(link.parent.glob("2.*")).unlink(), "its checksum is wrong"),
    ],
    ids=range(9),
)
def test_a_damaged_record_is_named_and_never_returned(connect, tmp_path, payload, damage, why):
    reader = connect()
    write(connect(), message(payload))
    damage(tmp_path / "controld" / "2")
    for read in (reader.read, connect):
        with pytest.raises(Unusable, match=f"record 2 in {tmp_path}/controld .*{why}"):
            read()
