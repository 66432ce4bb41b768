"""Fuzzes all our parsers: `python -m tests.fuzz.parsers [--runs N] [--seed N] [NAME...]`.

Each gets valid samples with a few mutations. It must give a result, or the error that it documents. The inputs follow
from the seed, so a failure can be repeated.
"""

import argparse
import json
import os
import random
import re
import sys
from collections.abc import Sequence
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Final
from xml.etree import ElementTree as ET

from hypothesis import HealthCheck, given, settings

from libo2cb import config
from libo2cb.command.common import Failure
from libo2cb.config.reading import read_text
from libo2cb.config.text import plain
from libo2cb.ctl.convert.cluster_conf import MAX_BYTES, parse_cluster_conf
from libo2cb.ctl.convert.dlm import translate
from libo2cb.ctl.convert.dlm_conf import parse_dlm_conf
from libo2cb.ctl.history import logs, svg
from libo2cb.ctl.history import text as history_text
from libo2cb.ctl.history.incidents import incidents
from libo2cb.ctl.report.secrets import Censor
from libo2cb.ctl.setup.config_edit import with_device
from libo2cb.ctl.status.salvage import without_mistakes
from libo2cb.daemon import last_exit, pidfile
from libo2cb.engine.corosync import nodelist, quorum_device, votes
from libo2cb.fence import secret_file
from libo2cb.fence.metadata import parse_metadata
from libo2cb.fence.scsi import nvme, sg
from libo2cb.kernel.disks import superblock
from libo2cb.kernel.disks.gfs2_superblock import read_gfs2_superblock
from libo2cb.kernel.dlm.tracker import LockspaceTracker
from libo2cb.kernel.mounts import parse_mountinfo
from libo2cb.peer_check import CheckMessage
from libo2cb.sandbox.engine import wire
from libo2cb.sandbox.plan import Plan
from libo2cb.status import schema
from libo2cb.volumes import fstab, mount_options
from ocfs2_controld.plugins.plocks import journal
from ocfs2_controld.plugins.plocks.records import RECORD
from protocol import (
    array_outage,
    client,
    dlm_controld,
    dlm_tool,
    group,
    grow,
    handshake,
    health,
    ordering,
    plocks,
    reservations,
    stuck,
    validation,
)
from protocol.framing import BadMessage, Decoder
from tests.fuzz.system_parsers import SYSTEM_PARSERS
from tests.fuzz.target import Parser, as_text, in_file
from tests.support.manual import DOCS, blocks
from tests.support.messages import CLIENT_GRAMMAR, ORDERING_GRAMMAR, PLOCK_BYTES, envelopes
from tests.support.old_configuration import CONF, DLM_CONF
from tests.support.volume_image import AT, IMAGE
from tests.unit import samples

TOKENS: Final = (
    *(bytes([byte]) for byte in b"\0\xff\x80\r\n\t \"'\\#=,.:-[]{}<>&"),
    *(b"-1", b"0", b"256", b"4294967296", b"1e999", b"nan", b"0x" + b"f" * 900, b"9" * 900, b"9" * 5000),
    *(b"null", b"true", b"[]", b"{}", b'""', b"1979-05-27", b"\\ud800", b"\\u0000", b"[" * 2000, b".a" * 2000),
    *(text.encode() for text in ("\u00b2", "\u0663", "\u2028", "\ufeff", "\u201c", "\uff3b" * 900)),
)
RESV_REPORT: Final = b'{"gen":3,"rtype":5,"regctl":1,"ptpls":0,"regctlext":[{"rcsts":1,"rkey":7,"hostid":"0a"}]}'
SG_PERSIST: Final = b"""  PR generation=0x2, Reservation follows:
    Key=0x0
    scope: LU_SCOPE,  type: Write Exclusive, all registrants

  PR generation=0x2, 2 registered reservation keys follow:
    0xa1
    0xa2
"""
QUORUMTOOL: Final = b"""Membership information
    Nodeid      Votes    Qdevice Name
         1          1    A,V,NMW n1 (local)
"""
LOG_LINES: Final = (
    b'{"time":"2026-11-20T14:02:31.000Z","daemon":"ocfs2_controld","node":"n1","event":"life_lost","life":"2/b"}',
    b"2026-11-20T14:02:31+01:00 n1 corosync[7]:   [TOTEM ] Token has not been received in 2250 ms",
    b'{"__REALTIME_TIMESTAMP":"1795183351000000","MESSAGE":"dlm: F: dlm_recover 3 generation 2 done: 4 ms"}',
)
HISTORY: Final = Path(__file__).parents[1] / "data" / "history"
_WORD: Final = re.compile(rb'"[^"\n]*"|\w+')


def mutated(chance: random.Random, examples: Sequence[bytes]) -> bytes:
    data = chance.choice(examples)
    for _ in range(chance.choice((1, 1, 2, 4))):
        begin = chance.randrange(len(data) + 1)
        end = begin + chance.choice((0, 1, 1, 4, 30, len(data)))
        # Whole words keep the syntax intact, so that the checks behind it are reached.
        if chance.randrange(2) and (word := _WORD.search(data, begin)):
            begin, end = word.span()
        other = chance.choice(examples)
        at = chance.randrange(len(other) + 1)
        pieces = (*chance.choices(TOKENS, k=2), chance.randbytes(min(end - begin, 8)), other[at : at + 30], b"")
        data = data[:begin] + chance.choice(pieces) + data[end:]
    return data


def _configuration(path: Path) -> object:
    try:
        return config.load(path)
    except config.ConfigError as error:
        without_mistakes(error)
        raise


def _edited(path: Path) -> None:
    config.load(path)
    with_device(plain(read_text(path)), {"agent": "fence_sbd"}, lambda table: table["agent"] == "fence_scsi")


def _history(data: bytes) -> None:
    entries = (found[1] for found in map(logs.parse, data.split(b"\n")) if found)
    found = incidents(sorted(entries, key=lambda entry: entry.time))
    ET.fromstring(svg.draw(found))  # noqa: S314 (our own output)
    json.loads(history_text.document(found))
    list(history_text.lines(found))


def _dlm_conf(text: str) -> None:
    printed = translate(parse_dlm_conf(plain(text), Path("dlm.conf")), {1: "n1"})
    if "Correct this below" not in printed:
        try:
            config.parse(printed)
        except config.ConfigError as error:
            raise AssertionError(printed) from error


def _cmap(text: str) -> object:
    pairs = (line.partition(" ")[::2] for line in text.split("\n"))
    keys = {key: int(value) if re.fullmatch(r"[0-9]{1,9}", value) else value for key, value in pairs}
    return nodelist.read(keys, 1, "n1", {}), votes.votes(keys)


def _journal(path: Path) -> bytes:
    made = journal.Journal(path, "boot")
    for _ in made.create(4, [(0, 1, bytes(range(1, RECORD.size + 1)))]):
        pass
    made.close()
    return path.read_bytes()


def _envelopes() -> list[bytes]:
    found = []

    @settings(derandomize=True, database=None, max_examples=25, deadline=None, suppress_health_check=list(HealthCheck))
    @given(envelopes)
    def collect(envelope: group.Envelope) -> None:
        found.extend(group.encode(envelope, 1))

    collect()
    return found


@cache
def parsers() -> dict[str, Parser]:
    toml = [body.encode() for page in sorted(DOCS.glob("*.md")) for info, body in blocks(page) if info == "toml"]
    refresh = grow.Refresh("LVM-" + "a" * 64, 1 << 30, "F", "vg")
    problems = health.Problems((health.Problem(health.Kind.WITHDRAWN, ("F",)),))
    evidence = stuck.Evidence("a", 60.0, {"F": stuck.Path(stuck.Span(-9.0, -1.0))}, {2: stuck.Path()})
    probes = (problems, health.Joining("F"), health.Ping(1), health.ProbeMe(2, 1), health.Probed(2, 1, blocked=True))
    ours, size = handshake.standard(7777, dlm="tcp"), dlm_tool.HEADER.size
    request = dlm_tool.HEADER.pack(dlm_tool.MAGIC, dlm_tool.VERSION, 4, 0, size, 0, 0, 0, b"F")
    reports = (samples.healthy(), samples.dead(), samples.queued())
    bad_file, bad_message = (config.ConfigError,), (BadMessage,)
    return {
        **SYSTEM_PARSERS,
        "controld.toml": Parser(in_file(_configuration), toml, bad_file),
        "controld.toml, edited": Parser(in_file(_edited), toml, (config.ConfigError, Failure)),
        "controld.toml, censored": Parser(in_file(lambda path: Censor(path).apply("password=a b")), toml),
        "cluster.conf": Parser(
            in_file(lambda path: parse_cluster_conf(plain(read_text(path, MAX_BYTES)), path)), [CONF.encode()], bad_file
        ),
        "dlm.conf": Parser(as_text(_dlm_conf), [DLM_CONF.encode(), b"fence_all fence_x a=1\n"], bad_file),
        "secrets": Parser(
            in_file(lambda path: (secret_file.lines_with_comment(path), secret_file.read_secrets(path))),
            [b"# ipmi\npassword = 'a b' # old\nkey=1\n"],
            (secret_file.DeviceError,),
        ),
        "fstab": Parser(as_text(fstab.parse), [b'LABEL="v\\040m" /srv ocfs2 _netdev,nofail 0 0\n']),
        "mount options": Parser(as_text(lambda text: mount_options.parse([text])), [b'ro,x-a=1,context="a,b",acl']),
        "mountinfo": Parser(parse_mountinfo, [b"36 35 8:16 / /srv/v\\040m rw shared:1 - ocfs2 /dev/sdb rw\n"]),
        "superblock": Parser(
            lambda data: superblock.parse_superblock(IMAGE[:AT] + data + IMAGE[AT + len(data) : AT + 4096]),
            [IMAGE[AT : AT + 512]],
            (superblock.SuperblockError,),
        ),
        "kernel log": Parser(
            as_text(lambda text: [*map(LockspaceTracker().logged, (line[:1024] for line in text.split("\n")))]),
            [b"dlm: F: joining the lockspace group...\ndlm: F: dlm_recover 1\ndlm: F: group event done 0"],
        ),
        "cmap": Parser(
            as_text(_cmap),
            [
                (
                    b"totem.cluster_name prod\nquorum.two_node 1\nquorum.expected_votes 2\nnodelist.node.0.nodeid 1\n"
                    b"nodelist.node.0.name n1\nnodelist.node.0.ring0_addr 10.0.0.1\nnodelist.node.0.quorum_votes 1\n"
                    b"nodelist.node.1.nodeid 2\nnodelist.node.1.ring0_addr n2\nquorum.auto_tie_breaker 1\n"
                    b"quorum.auto_tie_breaker_node 2 1"
                )
            ],
        ),
        "agent metadata": Parser(
            as_text(lambda text: parse_metadata(os.fsencode(text).decode("utf-8", "replace"))),
            [
                (
                    b'<resource-agent name="fence_x"><parameter name="ip" obsoletes="ipaddr"><content default="1"/>'
                    b'</parameter><action name="on" automatic="1"/></resource-agent>'
                )
            ],
        ),
        "sg_persist": Parser(as_text(lambda text: sg.parse("/dev/sdb", *text.partition("\n\n")[::2])), [SG_PERSIST]),
        "nvme resv-report": Parser(as_text(lambda text: nvme.parse("/dev/nvme0n1", text, {"0a"})), [RESV_REPORT]),
        "corosync-quorumtool": Parser(as_text(quorum_device.parse), [QUORUMTOOL]),
        "logs": Parser(logs.parse, LOG_LINES),
        "history": Parser(_history, [(HISTORY / "n1.log").read_bytes()]),
        "gfs2 superblock": Parser(
            lambda data: in_file(lambda path: read_gfs2_superblock(str(path)))(bytes(65536) + data),
            [
                bytes.fromhex("0116197000000001")
                + bytes(88)
                + b"lock_dlm".ljust(64, b"\0")
                + b"prod:a".ljust(112, b"\0")
            ],
        ),
        "plock journal": Parser(
            in_file(lambda path: [*journal.Journal(path, "boot").load()]),
            [in_file(_journal)(b"")],
            (journal.JournalMissing, journal.JournalDamaged),
        ),
        "reservations": Parser(
            reservations.decode, [reservations.encode(reservations.Announcement(7, disks=("naa.5",)))], bad_message
        ),
        "pid file": Parser(in_file(pidfile.content), [b"4711 123456\n"]),
        "last end": Parser(
            in_file(lambda path: last_exit.read(path.parent, "d"), "d.ended"), [b'{"cause":"x","at":"y","pid":1}']
        ),
        "report": Parser(
            as_text(lambda text: schema.parse(text, schema.Ocfs2Report if "groups" in text else schema.O2cbReport)),
            [schema.dump(report).encode() for facts in reports for report in (facts.o2cb, facts.ocfs2) if report],
            (schema.ReportError,),
        ),
        "records": Parser(lambda data: Decoder().feed(data), [client.encode(client.Report()) * 2]),
        "clients": Parser(client.parse, [text for text, _ in CLIENT_GRAMMAR], bad_message),
        "ordering": Parser(ordering.parse, [text for text, _ in ORDERING_GRAMMAR], bad_message),
        "handshake": Parser(
            lambda data: (str(ours.compare_nodes(ours.blocks(), data, "A", "B")), handshake.program_of(data)),
            [ours.blocks()],
        ),
        "group": Parser(lambda data: group.Assembler().feed(data), _envelopes(), (group.BadEnvelope,)),
        "plocks": Parser(plocks.decode, [PLOCK_BYTES], (plocks.BadLockMessage,)),
        "grow request": Parser(grow.parse_request, [grow.text(refresh)], bad_message),
        "grow": Parser(
            grow.parse,
            [grow.text(grow.RefreshAsked(1, refresh)), grow.text(grow.Refreshed(1, 2, 3, "no"))],
            bad_message,
        ),
        "check": Parser(CheckMessage.decode, [CheckMessage("look!", "1/2", nodes={"1": "n1"}).encode()]),
        "validation": Parser(
            validation.decode,
            [*map(validation.encode, (validation.Findings("a", (("fine", "b"),)), validation.Account("a", True, 1.5)))],
        ),
        "stuck": Parser(stuck.decode, [*map(stuck.encode, (evidence, stuck.Fencing(2, "b", stuck.Cause.DISK)))]),
        "array": Parser(array_outage.decode, [array_outage.encode(array_outage.Lost(("naa.1",), holds_fences=True))]),
        "health": Parser(health.decode, [*map(health.encode, probes)]),
        "dlm_tool": Parser(lambda data: dlm_tool.parse(data[:size].ljust(size, b"\0")), [request], bad_message),
        "dlm_controld": Parser(dlm_controld.running_version, [dlm_controld.handshake(1)]),
        "sandbox plan": Parser(
            in_file(Plan.read),
            [b'{"cluster": "demo", "two_node": false, "seed": 1, "nodes": [[1, "n1", "127.0.0.1"]]}'],
            (ValueError,),
        ),
        "sandbox hub": Parser(wire.decode, [b'{"op": "hello", "node": 1}'], (ValueError,)),
    }


def fuzz(name: str, seed: int, runs: int) -> None:
    """Raises what the parser should not have raised, with the input as a note."""
    parser = parsers()[name]
    for sample in parser.samples:
        parser.call(sample)
    chance = random.Random(f"{name} {seed}")  # noqa: S311 (reproducible)
    for _ in range(runs):
        data = mutated(chance, parser.samples)
        try:
            with suppress(*parser.errors):
                parser.call(data)
        except Exception as error:
            error.add_note(f"{name}, seed {seed}: " + re.sub(r"(.{1,12}?)\1{20,}", r"\1...(repeated)", repr(data)))
            raise


def main() -> int:
    arguments = argparse.ArgumentParser(prog="python -m tests.fuzz.parsers", description=__doc__)
    arguments.add_argument("names", nargs="*", metavar="NAME", help=", ".join(parsers()))
    arguments.add_argument("--runs", type=int, default=20_000, help="for each parser")
    arguments.add_argument("--seed", type=int, default=random.SystemRandom().randrange(1 << 32))
    options = arguments.parse_args()
    failures = 0
    for name in options.names or parsers():
        try:
            fuzz(name, options.seed, options.runs)
        except Exception as error:  # noqa: BLE001 (it is reported, and the next parser is tried)
            failures += 1
            print(f"{type(error).__name__}: {error}"[:500], *getattr(error, "__notes__", [name]), sep="\n")
    print(f"seed {options.seed}: {failures} parsers failed")
    return int(failures > 0)


if __name__ == "__main__":
    sys.exit(main())
