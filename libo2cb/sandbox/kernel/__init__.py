"""The simulated kernel: a directory tree that follows configfs's rules, and a mount table."""
