"""The sandbox's OCFS2 image."""

from pathlib import Path

DATA = Path(__file__).parents[2] / "libo2cb" / "sandbox" / "volume.img"
IMAGE = DATA.read_bytes()
AT = 2 * 4096
