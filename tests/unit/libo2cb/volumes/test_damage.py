"""The record of damage: its file, its messages, and every order of a few reports among three nodes."""

from itertools import permutations

import pytest

from libo2cb.volumes.damage import Record, load, save
from protocol.backing import Backing, BackingDisk
from protocol.damage import Answer, Damage, Ended, Request, decode, encode
from protocol.frozen import replace

FIRST = Damage("b/1/F", "F", "vm", "n1", "/dev/sdb", "bad", 1.5, (Backing("/dev/sdb", (BackingDisk(("naa.6",)),)),))
LATER = replace(FIRST, id="b/9/F")
VERSION_1 = """{"version": 1, "open": [{"id": "b/1/F", "lockspace": "F", "label": "vm", "node": "n1",
"device": "/dev/sdb", "evidence": "bad", "at": 1.5, "backings": [{"device": "/dev/sdb",
"disks": [{"identifiers": ["naa.6"], "partition": 0}], "logical_volume": ""}]}],
"ended": ["a"], "boot": "b", "line": 1}"""


def test_the_file_of_version_1_is_read_and_written(tmp_path):
    path, record = tmp_path / "state/damage.json", Record((FIRST,), ("a",), "b", 1)
    assert load(path) == Record()
    save(path, record)
    assert load(path) == record
    path.write_text(VERSION_1)
    assert load(path) == record
    for text in ("", "[]", VERSION_1.replace("1.5", "NaN"), VERSION_1.replace('"version": 1', '"version": 2')):
        path.write_text(text)
        assert load(path) is None


@pytest.mark.parametrize(
    "message", [FIRST, Ended("a"), Request("r", "F\n", ("a",)), Answer("r", 2, True, False, ("x",))]
)
def test_a_message_is_one_line(message):
    assert [decode(line) for line in encode(message).splitlines()] == [message]
    assert decode(encode(message).replace(b'"id"', b'"other"')) is None


def test_a_repeat_counts_only_after_the_first_report_has_ended():
    record = Record().found(FIRST)
    assert record.found(LATER) is record
    assert record.without([FIRST.id]).found(LATER).open == (LATER,)


def told(records, sender, receiver, *, replies=True):
    records = list(records)
    for report in records[sender].open:
        records[receiver], reply = records[receiver].received(report)
        if reply and replies:
            records[sender], _ = records[sender].received(reply)
    return tuple(records)


def test_after_any_history_the_nodes_agree_on_exactly_the_reports_that_nobody_has_ended():
    pairs = list(permutations(range(3), 2))
    ahead, seen = [(Record().found(FIRST), Record().found(LATER), Record())], set()
    while ahead:
        if (records := ahead.pop()) in seen:
            continue
        seen.add(records)
        ahead += (told(records, *pair, replies=replies) for pair in pairs for replies in (False, True))
        ahead += ((*records[:n], it.without(x.id for x in it.open), *records[n + 1 :]) for n, it in enumerate(records))
        expected = {FIRST.id, LATER.id}.difference(*(it.ended for it in records))
        for pair in pairs * 2:
            records = told(records, *pair)
        assert [{x.id for x in it.open} for it in records] == [expected] * 3
    assert len(seen) > 100
