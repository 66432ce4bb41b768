"""`ocfs2_ctl convert`.

command.py       the subcommand, and the translation of cluster.conf
cluster_conf.py  parses o2cb's cluster.conf
dlm_conf.py      parses dlm_controld's dlm.conf
dlm.py           translates that into controld.toml
fencing.py       translates its fence devices
"""
