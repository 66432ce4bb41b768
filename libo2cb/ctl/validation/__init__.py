"""`ocfs2_ctl validate`.

    command.py  the subcommand
    output.py   prints and keeps the results

The tests that harm nobody:

    suite.py                           runs them
    daemons.py                         asks the daemons of all nodes for each step
    inspection.py                      what each node tests by itself; its daemon runs this program
    clocks.py, network.py, latency.py  single tests
    portals.py                         whether large packets reach the array

The drill, which is --crash:

    drill.py                           runs it
    drill_conditions.py                what must hold before
    records.py                         what it writes to the volume
    journal.py                         what it notes on the local disk
    silence.py                         stops corosync
    drill_report.py, drill_verdict.py  conclude it after the next boot
"""
