"""No pattern for the kernel's log matches text that a user has chosen.

The patterns are found in the product's modules, and their messages are generated from them. So a new one is covered.
"""

import ast
import json
import random
import re
import string
from functools import cache
from importlib import import_module
from pathlib import Path
from re import _constants as op
from re import _parser

import pytest

from libo2cb.ctl.history import logs
from libo2cb.tools.mount_dlm import kernel_errors_of
from ocfs2_controld.plugins.damage.signs import Sign, SignFinder
from ocfs2_controld.plugins.health.ocfs2_log import Ocfs2Log, corrupt_device

ROOT = Path(__file__).parents[4]
SEED = 20
OF_THE_KERNEL = re.compile(r"dlm: |gfs2: |ocfs2: |OCFS2: |JBD2: |device-mapper: |, dev |on dev|ERROR(?:: |$)")
"""What one of its patterns has outside of a module whose name ends with _log."""
ADDRESSES = "ip 000055d0c0de1139 sp 00007ffc0badf00d"
PLACES = (
    # {program} has at most 15 characters, and {text} is the name of a file, an attribute, a cgroup or a lock.
    f"{{program}}[4711]: segfault at 0 {ADDRESSES} error 4 in {{text}}[1139,55d0c0de1000+1000] likely on CPU 0",
    "{program}[9]: segfault at 0 ip 08049000 sp bfff0000 error 4 in {text}[8049000+1000]",
    "{program}[9]: unhandled exception: BRK in {text}[400000+1000]",
    "{program}[9] bad frame in sigreturn frame:00000000 ip:0 sp:0 orax:0 in {text}[400000+1000]",
    "traps: {program}[4711] trap invalid opcode ip:401000 sp:7ffc0bad error:0 in {text}[401000+1000]",
    " in {text}[1139,55d0c0de1000+1000]",  # another message has come between the parts of one of those lines
    "{program} invoked oom-killer: gfp_mask=0xcc0(GFP_KERNEL), order=0, oom_score_adj=0",
    "{program}: page allocation failure: order:4, mode:0xcc0(GFP_KERNEL), nodemask=(null),cpuset={text},mems_allowed=0",
    "{program} (4711): drop_caches: 3",
    "Memory cgroup stats for /user.slice/{text}:",
    "process '{program}' launched '/tmp/{text}' with NULL argv: empty string added",
    'audit: type=1400 audit(1.0:9): apparmor="DENIED" operation="open" name="/tmp/{text}" comm="{program}"',
    "dlm: web: dlm_master_lookup from_master 2 master_nodeid 3 res_nodeid 3 first 0 {text}",
    "gfs2: fsid=demo:web.0:  H: s:EX f:H e:0 p:4711 [{program}] gfs2_create_inode+0x9/0x90 [gfs2]",
)
ERRORS = (
    # Real errors, so they are recognised. But what they mean must not depend on the user's text.
    "({program},4711,0):ocfs2_xa_cleanup_value_truncate:2279 ERROR: Unable to grow xattr {text} safely.",
    "OCFS2: ERROR (device sdb): ocfs2_rename: new entry {text} is added, but old entry {text} is not deleted.",
)


@cache
def modules():
    """By name, the source of each module of the product that compiles a pattern."""
    files = (
        file for package in ("libo2cb", "o2cb_controld", "ocfs2_controld") for file in (ROOT / package).rglob("*.py")
    )
    sources = {".".join(file.relative_to(ROOT).with_suffix("").parts): file.read_text() for file in files}
    return {name: text for name, text in sorted(sources.items()) if "re.compile(" in text and "__main__" not in name}


@cache
def patterns():
    found = {}
    for module in modules():
        for name, value in vars(import_module(module)).items():
            for number, each in enumerate(value if isinstance(value, tuple) else (value,)):
                if isinstance(each, re.Pattern) and isinstance(each.pattern, str):
                    reads_lines = module.endswith("_log") and " " in each.pattern
                    if reads_lines or OF_THE_KERNEL.search(each.pattern):
                        found[module, name, number] = each
    return found


def seeded():
    return random.Random(SEED)  # noqa: S311


def example(parts, rng):
    """A random text for a parsed pattern. Assertions are ignored, so it may not match."""
    text = ""
    for kind, value in parts:
        match kind:
            case op.LITERAL:
                text += chr(value)
            case op.SUBPATTERN:
                text += example(value[-1], rng)
            case op.BRANCH:
                text += example(rng.choice(value[1]), rng)
            case op.MAX_REPEAT | op.MIN_REPEAT:
                least, most, repeated = value
                text += "".join(example(repeated, rng) for _ in range(rng.randint(least, min(most, least + 2))))
            case op.IN if value[0][0] is not op.NEGATE:
                text += example([rng.choice(value)], rng)
            case op.RANGE:
                text += chr(rng.randint(*value))
            case op.CATEGORY:
                text += " " if value is op.CATEGORY_SPACE else rng.choice(string.digits)
            case op.ANY | op.NOT_LITERAL | op.IN:
                text += rng.choice(string.ascii_lowercase)
    return text


@cache
def messages(pattern):
    """Texts that it recognises."""
    rng, parsed = seeded(), _parser.parse(pattern.pattern, pattern.flags)
    return sorted({text for _ in range(30) if pattern.match(text := example(parsed, rng))})


def forgeries(pattern, places):
    """Its own messages, cut in two at each word and at random, and one whole message of every other pattern."""
    rng = seeded()
    pairs = {(text[:15], text) for other in patterns().values() for text in messages(other)[:1]}
    for text in messages(pattern):
        cuts = {0, *(it.start() for it in re.finditer(r"\W|\b", text)), rng.randrange(len(text))}
        heads = {text[:cut] for cut in (*cuts, 15) if cut <= 15}
        pairs |= {(head, text[cut:]) for head in heads for cut in cuts}
        pairs |= {(text[cut : cut + 15], text) for cut in cuts}
    return ((place, place.format(program=program, text=text)) for place in places for program, text in sorted(pairs))


def test_the_patterns_of_all_known_readers_are_found():
    readers = {module.rpartition(".")[2] for module, *_ in patterns()}
    assert readers >= {"tracker", "slots", "journals", "signs", "doubtful_inode", "mount_dlm", "logs"}
    assert readers >= {"gfs2_log", "ocfs2_log", "refusal_log"}
    assert [key for key, pattern in patterns().items() if not messages(pattern)] == []


@pytest.mark.parametrize("key", patterns(), ids=lambda key: ".".join(map(str, key)))
def test_no_pattern_matches_what_a_user_has_put_into_the_log(key):
    pattern = patterns()[key]
    matched = next((line for _, line in forgeries(pattern, PLACES) if pattern.match(line)), None)
    assert matched is None, "begin the pattern with a prefix from libo2cb.kernel.log_prefixes"
    plain = {place: bool(pattern.match(place.format(program="cp", text="file"))) for place in ERRORS}
    assert (
        next((line for place, line in forgeries(pattern, ERRORS) if bool(pattern.match(line)) != plain[place]), None)
        is None
    )


def test_none_is_searched_for_in_the_middle_of_a_line():
    for module, name, _ in patterns():
        uses = (it for it in ast.walk(ast.parse(modules()[module])) if isinstance(it, ast.Attribute))
        methods = {it.attr for it in uses if name in ast.unparse(it.value).split(".")}
        assert methods <= {"match", "fullmatch", "pattern"}, f"{module}.{name}"


def test_the_readers_know_a_real_message_from_a_crash_that_quotes_it():
    damage = "(ls,812,0):ocfs2_check_dir_entry:325 ERROR: bad entry in directory #513: rec_len is smaller than minimal"
    replay = "(ocfs2rec-88F01F,900,0):__ocfs2_recovery_thread:1470 ERROR: Error -5 recovering node 2 on device (8,32)!"

    def findings(form):
        (log := Ocfs2Log()).read(form(replay))
        failure = log.filesystem("8:32", None).replay_failure
        return [bool(it) for it in (SignFinder().read(form(damage)), failure, kernel_errors_of(812, [form(damage)]))]

    assert findings(str) == [True] * 3
    assert findings(lambda text: PLACES[0].format(program=text[:15], text=text)) == [False] * 3
    assert corrupt_device(ERRORS[1].format(text="JBD2 has aborted our journal")) == "sdb"


@pytest.mark.parametrize("program", ["", "a\nb", "x[1]: segfault", "a,1,1):b:1 ERRO"])
def test_no_name_of_a_program_hides_real_damage(program):
    assert (
        SignFinder().read(f"({program},8,0):ocfs2_validate_inode_block:9 ERROR: Checksum failed for dinode 5") == Sign()
    )


@pytest.mark.parametrize(
    "text",
    [
        "A processor failed, forming new configuration: token timed out (3000ms)",
        "2026-02-03T15:26:12Z info n1 ocfs2_controld fence_answered ",
    ],
)
def test_the_history_takes_no_line_of_another_program_from_the_kernel(text):
    def events(program, transport, message):
        record = {"__REALTIME_TIMESTAMP": "1", "_TRANSPORT": transport, "MESSAGE": message}
        prefixes = (f"2026-02-03T15:26:12Z n1 {program}: ", f"Feb  3 15:26:12 n1 {program}: ")
        return [logs.parse(line.encode()) for line in (json.dumps(record), *(it + message for it in prefixes))]

    assert any(events("daemon[7]", "stdout", text))
    assert not any(events("kernel", "kernel", PLACES[0].format(program="a", text=text)))
