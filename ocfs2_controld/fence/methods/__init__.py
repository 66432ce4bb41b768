"""The fence methods, one module each."""
