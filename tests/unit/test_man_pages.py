"""The man page of the configuration has every key of the model. tests/package checks the installed pages."""

from libo2cb.system import config_page
from tests.support.manual import DOCS, tables


def test_every_key_has_a_paragraph_in_its_table_and_no_markdown_is_left():
    page = config_page.page((DOCS / "configuration.md").read_text(), "1", "2026-01-01")
    for table, model in tables().items():
        section = page.partition(f"\n.SS [{table}]\n")[2].partition("\n.SS ")[0]
        assert [key for key in model.model_fields if f".TP\n\\fB{key}\\fR\n" not in section] == [], table
    assert [mark for mark in ("`", "**", "](", "\n|", "\n#") if mark in page.partition(".SH KEYS")[2]] == []


def test_text_is_never_taken_for_a_roff_request():
    assert "\n\\&.so a\\eb\\-c\n" in config_page.page("```\n.so a\\b-c\n```\n", "1", "2026-01-01")
