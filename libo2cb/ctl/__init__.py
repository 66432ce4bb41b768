"""`ocfs2_ctl`, the administrator's command.

The command line:

    parser.py  lists the subcommands, and says how to add one
    usage/     the help and the arguments of each
    hb_ctl.py  the flags of ocfs2_hb_ctl

Subcommands with several parts. All but the last two begin in their command.py:

    status/      what is stopped, why, and what to do
    check/       whether this node can mount and recover
    validation/  `validate` and its drill
    fsck/        `fsck` and `waive`
    history/     past failures, from the logs
    report/      the archive for a bug report
    convert/     translates the files of other cluster stacks
    fence/       the subcommands of `fence`
    setup/       plans the changes of `setup` and `fence setup`

Subcommands in one module: config.py, grow.py, metrics.py, ok_to_stop.py, replace.py, setup_o2cb.py and setup_volume.py.

mail.py is not a subcommand: a timer runs it, and it mails root what status shows.

Shared by several:

    operands.py    finds the node or the volume that an operand means
    inquiry.py     asks corosync and the daemons of the other nodes
    lockspaces.py  the owner of each lockspace, and its locks
    services.py    what systemd is doing with the daemons
"""
