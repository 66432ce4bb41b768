"""`ocfs2_ctl report`: `contents` lists what goes into the archive, `collect` gathers it, `secrets` censors it."""
