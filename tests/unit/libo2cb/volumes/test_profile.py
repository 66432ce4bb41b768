"""No advice of the product or the manual undoes the safe layout or the safe mount options."""

import re

import pytest

from libo2cb.ctl.check.volumes import check_volumes
from libo2cb.volumes import fstab, profile
from libo2cb.volumes.mistakes import ordering_mistakes
from tests.support.manual import DOCS

PAGES = [page for page in (DOCS.parent / "README.md", *sorted(DOCS.rglob("*.md"))) if page.name != "sandbox.md"]
"""No kernel mounts the sandbox's volume."""


@pytest.mark.parametrize(
    ("step", "needs"),
    [
        (r"mkfs\.ocfs2 (?:-|DEVICE|/dev).*", profile.FEATURES),
        (r"ocfs2 +\S+requires=(?:dlm|o2cb)\S+ +0 +0", profile.BARRIER),  # those lines outlast our package
        (r"(?m)^.*tunefs\.ocfs2 -N.*", "nmount"),
    ],
)
def test_the_steps_of_the_manual_agree_with_the_profile(step, needs):
    found = [(page.name, text) for page in PAGES for text in re.findall(step, page.read_text())]
    assert found
    assert [(name, text) for name, text in found if needs not in text] == []


@pytest.mark.parametrize(
    ("driver", "classic", "advice"),
    [("dlm", False, "setup volume --format"), ("dlm", True, profile.FEATURES), ("classic", False, profile.FEATURES)],
)
def test_check_advises_a_safe_first_volume(driver, classic, advice):
    line, *_ = check_volumes({}, [], [], driver=driver, cluster="prod", nodes=2, classic_volumes=classic)
    assert advice in line.do


@pytest.mark.parametrize(
    ("entry", "last"),
    [
        ("ocfs2 ro", ",ro,barrier=1"),
        ("ocfs2 barrier=1", ",barrier=1"),
        ("ocfs2 barrier=0", ",barrier=0"),
        ("gfs2 defaults", ""),
    ],
)
def test_advised_options_have_barriers_unless_the_operator_has_chosen(entry, last):
    [(_, do)] = ordering_mistakes(fstab.parse(f"/dev/a /srv/vm {entry}")[0], driver="dlm", on_o2cb=True)
    assert do == f"use the options {fstab.FSTAB_OPTIONS}{last}"
