"""The clients of Debian's ocfs2-tools, unmodified, against the real daemons.

lab.py has the setup, transcript.py records a transcript of their exchange, and expected/ has the expected transcripts.
"""
