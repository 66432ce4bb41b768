"""Which mails a node sends, for samples of status that come every 30 seconds."""

from dataclasses import replace
from itertools import pairwise

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from libo2cb.human import DAY, HOUR, MINUTE
from libo2cb.status import screens
from libo2cb.status.facts import Facts, NoAnswer, Space
from libo2cb.status.mail import State, step
from libo2cb.status.schema import LastDeath
from tests.unit import samples

PERIOD = 30
OK = Facts(samples.o2cb(), samples.ocfs2())
FROZEN = samples.dead()
SILENT = Facts(samples.o2cb(), silent=(NoAnswer("ocfs2_controld", "it is not running", "start it"),))
FULL_VAR = replace(OK, unwritable=(("/var/lib/ocfs2-controld", "full"),))
MISTYPED = replace(OK, mistakes=("line 3: unknown key",))
OVER = "the trouble is over"


def used(percent, waiver=""):
    return replace(OK, spaces=(Space("/srv/vm", samples.VM, 100 << 30, (100 - percent) << 30, waiver),))


def after_failure(number, *, is_back):
    """n3 has been recovered from its failure with this number."""
    engine = samples.engine(3 if is_back else 2, 3)
    death = LastDeath(node="n3", ago=20, at=samples.MADE, stopped_for=10 + number)
    return Facts(samples.o2cb(engine=engine), samples.ocfs2(engine=engine, last_death=death))


class Node:
    def __init__(self):
        self.state, self.boot, self.now = State(), "first", HOUR
        self.sent = []

    def sees(self, facts, seconds=PERIOD):
        """Return the subjects of the mails that this time brings."""
        before = len(self.sent)
        for _ in range(seconds // PERIOD):
            self.now += PERIOD
            self.state, mails = step(self.state, facts, self.boot, self.now)
            self.sent += [(self.now, mail) for mail in mails]
        return [mail.subject for _, mail in self.sent[before:]]

    def reboot(self):
        self.boot, self.now = f"{self.boot}+", 0

    @property
    def last_text(self):
        return "\n".join(self.sent[-1][1].lines)


@pytest.fixture
def node():
    return Node()


def test_trouble_gives_one_mail_with_the_words_of_status_after_two_minutes_and_one_when_it_is_over(node):
    assert node.sees(FULL_VAR, 2 * MINUTE) == []
    assert node.sees(FULL_VAR) == ["ACTION: the daemons cannot write to /var/lib/ocfs2-controld"]
    assert "\n".join(screens.status(FULL_VAR)) in node.last_text
    assert node.sees(FULL_VAR, 2 * HOUR) == []
    assert node.sees(OK, 2 * MINUTE) == []
    assert node.sees(OK, HOUR) == [OVER]


def test_the_two_minutes_count_across_the_phases_of_one_event_which_give_no_further_mail(node):
    assert node.sees(SILENT, 90) + node.sees(FULL_VAR, 30) == []
    assert len(node.sees(FROZEN, 5 * MINUTE)) == 1
    assert node.sees(FULL_VAR, 10 * MINUTE) == []


def test_an_update_a_slow_boot_a_missing_node_and_a_maintenance_give_none(node):
    assert node.sees(OK) + node.sees(SILENT, 2 * MINUTE) + node.sees(OK) + node.sees(SILENT, 2 * MINUTE) == []
    node.reboot()
    assert node.sees(SILENT, 570) + node.sees(OK) == []
    assert node.sees(Facts(samples.o2cb(), samples.ocfs2(engine=samples.engine(2, 3))), HOUR) == []
    assert node.sees(Facts(silent=SILENT.silent, masked=("corosync",)), HOUR) == []


def test_a_boot_that_does_not_end_well_gives_a_mail(node):
    node.reboot()
    assert node.sees(SILENT, 10 * MINUTE) == ["NO ANSWER: ocfs2_controld does not answer"]


def test_a_reboot_repeats_no_mail_and_forgets_none(node):
    assert len(node.sees(replace(FULL_VAR, spaces=used(90).spaces), 5 * MINUTE)) == 2
    node.reboot()
    assert node.sees(replace(FULL_VAR, spaces=used(90).spaces), HOUR) == []
    node.reboot()
    assert node.sees(used(10), 5 * MINUTE) == [OVER, "/srv/vm is below 85 % again"]


@pytest.mark.parametrize(
    ("first_lasts", "second", "delay"),
    [(5 * MINUTE, FROZEN, 150), (HOUR, MISTYPED, 150), (5 * MINUTE, MISTYPED, HOUR + 30)],
    ids=["worse", "later", "lasting"],
)
def test_a_fault_that_stays_hides_no_other(node, first_lasts, second, delay):
    assert len(node.sees(FULL_VAR, first_lasts)) == 1
    both = replace(second, unwritable=FULL_VAR.unwritable)
    assert node.sees(both, delay - PERIOD) == []
    [subject] = node.sees(both)
    assert "cannot write" not in subject
    assert node.sees(both, 2 * HOUR) == []


@pytest.mark.parametrize(("bad", "good"), [(FULL_VAR, OK), (used(90), used(70))])
def test_a_flapping_fault_gives_four_mails_and_a_day_later_is_new_again(node, bad, good):
    for _ in range(20):
        node.sees(bad, 5 * MINUTE)
        node.sees(good, 10 * MINUTE)
    assert len(node.sent) == 3
    assert len(node.sees(good, HOUR)) == 1
    node.now += DAY
    assert len(node.sees(bad, 3 * MINUTE) + node.sees(good, 3 * MINUTE)) == 2


def test_a_volume_gives_a_mail_at_each_limit_with_the_remedy(node):
    assert node.sees(used(84), HOUR) == []
    assert node.sees(used(85), HOUR) == ["vm-images: /srv/vm is 85 % full"]
    assert "  why  15 GiB of 100 GiB are free\n  do   delete or move files" in node.last_text
    assert node.sees(used(96)) == ["vm-images: /srv/vm is 96 % full"]
    assert node.sees(used(100), HOUR) == ["ACTION: vm-images: /srv/vm has no room left"]
    assert node.sees(used(94), HOUR) == [OVER]
    assert node.sees(used(84), HOUR) == ["/srv/vm is below 95 % again"]
    assert node.sees(used(82), HOUR) == ["/srv/vm is below 85 % again"]


def test_a_jump_over_both_limits_is_one_event(node):
    assert node.sees(used(97), HOUR) == ["vm-images: /srv/vm is 97 % full"]
    assert node.sees(used(20), HOUR) == ["/srv/vm is below 85 % again"]


def test_a_volume_that_does_not_answer_is_not_taken_for_emptied(node):
    assert len(node.sees(used(100), HOUR)) == 2
    assert node.sees(replace(OK, unmeasured=("/srv/vm",)), HOUR) + node.sees(used(100), HOUR) == []


def test_a_volume_that_is_full_by_design_gives_none(node):
    assert node.sees(used(100, "file"), HOUR) == []


def test_a_fence_gives_one_mail_and_one_when_the_node_is_back(node):
    assert node.sees(FROZEN, MINUTE) == []
    assert node.sees(after_failure(1, is_back=False), HOUR) == ["n3 has failed, and has been fenced"]
    assert "last failure: n3, 20 s ago" in node.last_text
    assert node.sees(SILENT) + node.sees(after_failure(1, is_back=True), HOUR) == ["n3 is back"]
    assert node.sees(OK, HOUR) == []


def test_a_node_that_fails_again_and_again_gives_four_mails(node):
    for number in range(20):
        node.sees(after_failure(number, is_back=False), MINUTE)
        node.sees(after_failure(number, is_back=True), 5 * MINUTE)
    node.sees(after_failure(19, is_back=True), HOUR)
    assert [mail.subject for _, mail in node.sent] == ["n3 has failed, and has been fenced", "n3 is back"] * 2


def histories(*facts):
    return st.lists(st.tuples(st.sampled_from(facts), st.sampled_from((30, 90, 120, 150, 600, 3900))), max_size=12)


@settings(max_examples=30)
@given(histories(OK, FULL_VAR))
def test_mails_on_one_fault_alternate_are_few_and_end_with_the_truth(history):
    node, lasted = Node(), 0
    for facts, seconds in history:
        subjects = node.sees(facts, seconds)
        lasted = lasted + seconds if facts is FULL_VAR else 0
        if lasted > 2 * MINUTE:
            assert node.sent[-1][1].subject != OVER
        else:
            assert set(subjects) <= {OVER}
    node.sees(OK, HOUR + PERIOD)
    assert [mail.subject == OVER for _, mail in node.sent] == [False, True] * (len(node.sent) // 2)
    ends = [at for at, mail in node.sent if mail.subject == OVER]
    assert all(later - earlier > HOUR for earlier, later in pairwise(ends))


@settings(max_examples=30)
@given(histories(OK, FROZEN, SILENT, used(90), used(100), after_failure(1, is_back=False), None))
def test_after_any_history_a_healthy_node_falls_silent_and_writes_nothing(history):
    node = Node()
    for facts, seconds in history:
        if facts is None:
            node.reboot()
        else:
            node.sees(facts, min(seconds, 600))
    node.sees(used(10), HOUR + PERIOD)
    state = node.state
    assert not any(alarm.raised for alarm in (state.status, *state.volumes.values(), *state.nodes.values()))
    assert (node.sees(used(10), 5 * MINUTE), node.state) == ([], state)
    assert len(node.sees(FULL_VAR, 150)) == 1
