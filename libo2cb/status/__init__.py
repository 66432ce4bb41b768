"""What an operator is shown: the daemons' reports, the findings in them, and the screens.

The reports:

    schema.py                        their stable interface
    schema_parts.py                  the base class and the types of the fields
    schema_groups.py, schema_dlm.py  the parts on mount groups and lockspaces
    schema_health.py, schema_heartbeat.py, schema_counters.py
                                     the other parts
    reason.py                        why something waits or has failed
    process.py, counters.py          what the daemons fill them with

The findings:

    facts.py                      their input
    verdict.py                    judges that
    finding.py                    one problem, and its severity
    findings_groups.py, findings_nodes.py
                                  those about volumes and nodes
    findings_kernel.py, findings_locks.py, findings_heartbeat.py
                                  those from the kernel
    findings_space.py             those about full volumes
    lapses.py                     the cures that a module has to leave off with some kernel
    redundancy.py                 whether the cluster is degraded
    lockspaces.py, lock_waits.py  the owner of a lockspace, and who waits for whom
    setup.py                      the commands that advice gives

The output:

    causes.py                   one finding for each cause
    screens.py, screens_dlm.py  the text
    metrics.py                  Prometheus metrics
    mail.py                     which mails a node sends
    check_line.py               one line of `ocfs2_ctl check`
"""
