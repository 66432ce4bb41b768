"""The kernel interfaces that mount groups can run on."""
