"""The status report: what the daemon is waiting for, why, and what the operator can do."""
