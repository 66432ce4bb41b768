"""The sandbox: a whole cluster on one machine, with the real daemons and without root.

A node's directory has config/, run/, log/, and the simulated kernel in kernel/ and mounts/. In log/dlm.jsonl, the field
"breaks" marks a call that would hang a real kernel or corrupt a volume. The hub logs to hub.jsonl and hub.log.

    cli.py, arguments.py, first_steps.py  the command o2cb_sandbox
    plan.py, homes.py                     the cluster's definition, and its directories
    power.py                              switches nodes on and off, and pauses them
    kernel/, inotify.py                   the simulated kernel
    store.py                              stands in for systemd's store of descriptors
    engine/                               the simulated corosync
    hub.py                                the process that runs it for all nodes
    connection.py, exchange.py, skew.py   its clients, their messages, and the order of delivery
    control.py, hub_client.py             the requests that control it
    history.py                            its log
"""
