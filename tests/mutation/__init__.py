"""Plausible mistakes in the controllers, each of which a test must catch. See tests/simulation/README.md."""
