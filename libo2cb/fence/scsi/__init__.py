"""Fencing by SCSI-3 persistent reservations, with fence_scsi or fence_mpath. Start reading at rules.py."""
