"""The sandbox: a whole cluster on one machine, with the real daemons and without root.

A node's directory has config/, run/, log/, and the simulated kernel in kernel/ and mounts/. In log/dlm.jsonl, the field
"breaks" marks a call that would hang a real kernel or corrupt a volume. The hub logs to hub.jsonl and hub.log.
"""
