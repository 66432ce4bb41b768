"""Corosync 3 as a cluster engine: both ports, over corosync's own C libraries.

    build.py       what is declared of the libraries; writes _declared.py, which is all that is needed at run time
    libraries.py   loads them; calls and their error codes
    errors.py      the error codes, and what to do
    said.py        what the callbacks say, as plain values
    handles.py     one class for each kind of connection: cpg, quorum, cmap, cfg
    answer.py      answers the question for a shutdown, from a process of its own
    process.py     whether corosync still lives, where its connections do not show it
    worker.py      the thread on which everything is called that may block
    nodelist.py    the configured nodes, from cmap's keys (pure)
    names.py       what each is called (pure)
    addresses.py   at which address the others reach it (pure); resolver.py: those of host names
    votes.py       how votes are counted, and a node's number at its next start (pure)
    assembler.py   one Members event from corosync's two callbacks (pure)
    session.py     connects, and again whenever corosync went away
    cuts.py        members that are reached, but not over the link that the DLM uses
    quorum_device.py  for which members the quorum device votes
    membership.py  MembershipPort           channel.py   ChannelPort

What each call and callback really does: docs/corosync.md.
"""
