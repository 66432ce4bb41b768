"""The status report: which node changes are queued, why, and what the operator can do."""
