"""The mount helpers, ocfs2_hb_ctl, and the code that ocfs2_ctl shares with them."""
