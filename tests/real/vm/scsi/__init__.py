"""Fencing by SCSI reservations in guests, on iSCSI LUNs with real reservations."""
