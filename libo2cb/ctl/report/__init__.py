"""`ocfs2_ctl report`.

command.py   the subcommand
contents.py  lists what goes into the archive
collect.py   gathers it
secrets.py   masks the secrets in it
"""
