"""Reproducers of faults of the kernel, each with what the product does about it."""
