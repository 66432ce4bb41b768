"""The parts of `ocfs2_ctl validate`. suite.py runs the tests that harm nobody, and drill.py is `--crash`."""
