"""What all commands share.

helper.py         the frame around a command: its streams, --help, exit codes and errors
common.py         the configuration, the daemons' reports, the kernel's state, and the output
no_answer.py      explains why a daemon does not answer
system_errors.py  words an error of the system that nothing has expected
"""
