"""What both daemons share.

Running:

    event_loop.py               the loop around a state machine
    machine.py                  the building blocks of the state machines
    signals.py, replacement.py  requests to exit
    memory.py                   keeps the use of memory flat
    resident.py                 keeps a daemon independent of swap and of the system disk

Starting:

    cli.py                    the command line, and the release number
    pidfile.py, dlm_claim.py  keep a second daemon and dlm_controld out
    running_stack.py          refuses another engine or driver than the kernel runs
    last_config.py            the last good configuration, for a restart under mounts
    program.py                checks that a configured program can be run

Sockets:

    server.py, stream.py  serve and carry records
    ordering.py           the client of the socket between the two daemons
    throttle.py           limits the time that other users than root get

systemd:

    units/       the two units
    notify.py    reports readiness
    fd_store.py  keeps descriptors across a restart

Records:

    logs.py, journal.py  the log, and its priorities in the journal
    last_exit.py         why a daemon last exited
    running_config.py    the settings with which it runs
"""
