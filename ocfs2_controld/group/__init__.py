"""Mount groups: membership, state exchange, and STOP and START recovery."""
