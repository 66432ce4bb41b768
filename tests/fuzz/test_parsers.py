"""A short run of the parsers' fuzzer, with a fixed seed."""

import pytest

from tests.fuzz.parsers import Parser, fuzz, parsers


@pytest.mark.parametrize("name", parsers())
def test_a_parser_gives_a_result_or_its_own_error(name):
    fuzz(name, seed=1, runs=400)


def test_a_careless_parser_is_found(monkeypatch):
    monkeypatch.setitem(parsers(), "careless", Parser(lambda data: data.isdigit() and int(data), [b"12"]))
    with pytest.raises(ValueError, match="4300 digits"):
        fuzz("careless", seed=1, runs=400)
