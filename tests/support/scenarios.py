"""Lines for the transcript interpreter that more than one test module plays."""

ONLY_A_TABLE_WITHOUT_N2 = (
    "running 3 F n1; engine n3 stop; join n2 F; kill n1 ocfs2; kill n2 ocfs2;"
    " hold n3 ocfs2.channel; engine n3 start; start n1 ocfs2; start n2 ocfs2; release n3 ocfs2.channel"
)
"""n3 misses the join of n2. The restarted daemons of n1 and n2 then meet only the table of n3."""
