"""The interface to the membership layer, and its corosync implementation."""
