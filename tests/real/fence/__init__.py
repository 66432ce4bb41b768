"""Debian's fence agents, as far as they work without hardware."""
