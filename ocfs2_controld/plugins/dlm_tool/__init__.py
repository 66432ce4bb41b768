"""Answers dlm_tool and other users of libdlmcontrol."""
