"""Keeps dlm_controld and these daemons from serving one cluster at the same time."""
