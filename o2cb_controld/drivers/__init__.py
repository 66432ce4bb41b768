"""The kernel interfaces that node entries can be kept in."""
