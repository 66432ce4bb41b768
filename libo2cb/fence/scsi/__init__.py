"""Fencing by persistent reservations, on SCSI disks and NVMe namespaces. Start reading at rules.py."""
