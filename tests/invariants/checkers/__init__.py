"""The checkers: one file for each group of invariants, one class for each invariant."""
