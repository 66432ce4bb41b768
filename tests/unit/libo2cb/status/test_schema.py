"""REPORT is a public interface: its schema and two sample documents are kept in golden files.

Changing these files changes the interface. Readers tolerate a new field; for any other change, raise SCHEMA.
"""

import json
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from libo2cb.status.schema import SCHEMA, O2cbReport, Ocfs2Report, ReportError, dump, parse, utc_text
from protocol import client, framing, lists
from tests.expected import check
from tests.unit import samples

EXPECTED = Path(__file__).parents[2] / "expected"


def golden(name: str, document: object) -> None:
    check(EXPECTED / name, json.dumps(document, indent=1, sort_keys=True) + "\n")


def test_the_schema_matches_the_golden_file() -> None:
    kinds = (O2cbReport, Ocfs2Report)
    golden("report-schema.json", {kind.__name__: kind.model_json_schema(mode="serialization") for kind in kinds})


def test_the_documents_match_the_golden_files() -> None:
    facts = samples.queued()
    assert facts.o2cb is not None
    assert facts.ocfs2 is not None
    golden("report-o2cb.json", json.loads(dump(facts.o2cb)))
    golden("report-ocfs2.json", json.loads(dump(facts.ocfs2)))


def test_golden_documents_are_read_back_as_the_same_reports() -> None:
    facts = samples.queued()
    assert parse((EXPECTED / "report-o2cb.json").read_text("utf-8"), O2cbReport) == facts.o2cb
    assert parse((EXPECTED / "report-ocfs2.json").read_text("utf-8"), Ocfs2Report) == facts.ocfs2


@settings(max_examples=50, deadline=None)
@given(st.text(st.characters(codec="utf-8"), max_size=600))
def test_a_report_with_any_node_name_survives_being_split_into_records(name: str) -> None:
    report = samples.o2cb(local_name=name)
    reader, decoder = lists.ListReader(), framing.Decoder()
    items = None
    for record in lists.document(dump(report)):
        (text,) = decoder.feed(record)
        items = reader.feed(client.parse(text))
    assert items is not None
    assert parse("".join(items), O2cbReport) == report


def test_invalid_utf8_is_escaped() -> None:
    report = samples.o2cb(local_name=b"n\xff".decode("utf-8", "surrogateescape"))
    assert report.local_name == "n\\xff"
    assert parse(dump(report), O2cbReport) == report


def test_a_field_of_a_later_version_is_ignored() -> None:
    document = json.loads(dump(samples.o2cb()))
    document["weather"] = "fine"
    document["engine"]["mood"] = 3
    assert parse(json.dumps(document), O2cbReport) == samples.o2cb()


@pytest.mark.parametrize(
    ("change", "says"),
    [
        ({"schema": SCHEMA + 1}, "has schema 2, this program reads 1"),
        ({"schema": None}, "has schema None"),
        ({"pid": "many"}, "invalid at pid"),
        ({"nodes": [{"name": "n1"}]}, "invalid at nodes.0.number"),
        ({"daemon": "ocfs2_controld"}, "invalid at daemon"),
        ({"uptime": float("inf")}, "invalid at uptime"),
    ],
)
def test_a_parse_error_names_the_field(change: dict[str, object], says: str) -> None:
    document = json.loads(dump(samples.o2cb())) | change
    with pytest.raises(ReportError, match=says.replace("(", r"\(")):
        parse(json.dumps(document), O2cbReport)


@pytest.mark.parametrize("text", ["", "{", "[]", "null", "[" * 5000])
def test_text_that_is_not_a_json_object_is_refused(text: str) -> None:
    with pytest.raises(ReportError, match=r"not (valid|a) JSON"):
        parse(text, O2cbReport)


def test_timestamps_are_utc_with_milliseconds() -> None:
    assert utc_text(1_795_000_000.125) == "2026-11-18T11:06:40.125Z"
