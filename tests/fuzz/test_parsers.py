"""A short run of the parsers' fuzzer, with a fixed seed."""

import pytest

from tests.fuzz.parsers import Parser, fuzz, parsers


@pytest.mark.parametrize("name", parsers())
@pytest.mark.parametrize("runs", [100, pytest.param(400, marks=pytest.mark.long)])
def test_parser_returns_a_result_or_its_documented_error(name, runs):
    fuzz(name, seed=1, runs=runs)


def test_fuzzer_finds_an_undocumented_exception(monkeypatch):
    monkeypatch.setitem(parsers(), "careless", Parser(lambda data: data.isdigit() and int(data), [b"12"]))
    with pytest.raises(ValueError, match="4300 digits"):
        fuzz("careless", seed=1, runs=400)
