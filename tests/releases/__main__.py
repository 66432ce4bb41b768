"""`python -m tests.releases` writes the list of each release in RELEASES that has none yet."""

from tests.releases import RELEASES
from tests.releases.records import added_by, file_of

for release in RELEASES:
    if not (file := file_of(release)).exists():
        file.write_text("".join(f"{item}\n" for item in added_by(release)))
        print(f"wrote {file}")
