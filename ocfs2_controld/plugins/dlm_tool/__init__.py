"""The answers to dlm_tool, and to whoever else uses libdlmcontrol."""
