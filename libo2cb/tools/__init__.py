"""The mount helpers, and the code that all commands share."""
