"""`ocfs2_ctl`, the administrator's command. `parser` lists the subcommands; each has a module with its logic."""
