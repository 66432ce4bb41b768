"""Prints the libraries in a directory of modules, with their licenses, for debian/copyright: `list_bundled.py DIR`."""

import json
import sys
from collections.abc import Iterator
from email.parser import HeaderParser
from pathlib import Path


def compiled_in(info: Path) -> Iterator[str]:
    """Yield what a wheel says that its compiled modules contain. `info` is its directory *.dist-info."""
    for bill in sorted(info.glob("sboms/*.json")):
        for part in json.loads(bill.read_bytes()).get("components", ()):
            if part.get("scope") == "excluded":  # only its build has used it
                continue
            licenses = [entry.get("expression") or entry["license"]["id"] for entry in part.get("licenses", ())]
            yield f"{part['name']} {part['version']}: {', '.join(licenses)}"


def lines(modules: Path) -> Iterator[str]:
    """Yield a line for each library, and indented ones for its parts."""
    for info in sorted(modules.glob("*.dist-info")):
        fields = HeaderParser().parsestr((info / "METADATA").read_text("utf-8"))
        if fields["Name"] == "ocfs2-controld":
            continue
        terms = fields["License-Expression"] or fields["License"]
        if not terms:
            raise SystemExit(f"{info.name} names no license. Find it out, and add it to debian/copyright")
        yield f"{fields['Name']} {fields['Version']}: {terms}"
        for part in compiled_in(info):
            yield f"  {part}"


if __name__ == "__main__":
    sys.stdout.write("\n== Bundled libraries\n\n")
    sys.stdout.writelines(f"{line}\n" for line in lines(Path(sys.argv[1])))
