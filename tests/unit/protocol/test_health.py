"""The table of the kinds of problems."""

import pytest

from protocol.health import TRAITS, Kind, Trait, has_trait


def test_each_kind_has_a_row_and_each_trait_a_kind():
    assert set(TRAITS) == set(Kind)
    assert set().union(*TRAITS.values()) == set(Trait)


def test_a_kind_of_a_later_release_has_no_trait():
    assert has_trait("disk_failed", Trait.FENCEABLE)
    assert not has_trait("disk_melted", Trait.FENCEABLE)


@pytest.mark.parametrize("kind", Kind)
def test_no_node_is_fenced_for_what_a_healthy_one_can_have(kind):
    is_harmless = has_trait(kind, Trait.SYMPTOM) or has_trait(kind, Trait.TRANSIENT)
    assert not (is_harmless and has_trait(kind, Trait.FENCEABLE))
