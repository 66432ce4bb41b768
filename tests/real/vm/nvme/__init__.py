"""Fencing by NVMe reservations, on the kernel's own target."""
