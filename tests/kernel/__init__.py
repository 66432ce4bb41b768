"""One suite for the kernel's cluster tree, run on every adapter."""
