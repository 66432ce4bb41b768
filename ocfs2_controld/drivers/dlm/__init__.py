"""The driver "dlm": groups are lockspaces of fs/dlm. All that it asks of this daemon beyond other drivers."""
