"""MembershipPort and ChannelPort on corosync 3, through its C client libraries.

    build.py          C declarations of the libraries; generates _declared.py, which replaces it at run time
    libraries.py      loads and calls the libraries
    errors.py         error codes and remedies
    callbacks.py      callback arguments as plain values
    handles.py        the base of a connection; cpg.py, quorum.py, cmap.py and cfg.py have one kind each
    answer.py         answers a shutdown request from a separate process
    process.py        detects corosync's exit when its connections do not show it
    worker.py         the thread for calls that may block
    nodelist.py       the configured nodes, from cmap keys (no I/O)
    renamed.py        which cluster name is served under mounts
    names.py          node names (no I/O)
    addresses.py      node addresses (no I/O)
    resolver.py       host name resolution
    votes.py          the vote configuration, and a node's number at its next start (no I/O)
    assembler.py      combines the two quorum callbacks into one Members event (no I/O)
    session.py        connects, and reconnects whenever corosync goes away
    link_monitor.py   members that are reachable, but not over the link that the DLM uses
    quorum_device.py  which members the quorum device votes for
    state_directory.py  whether corosync could store its next ring id
    membership.py     MembershipPort
    channel.py        ChannelPort

README.md in this directory describes how each call and callback actually behaves.
"""
