"""Requests from clients such as mount.ocfs2: MOUNT, MRESULT and UNMOUNT.

clients.py checks a MOUNT and passes it to the driver, which decides when to call `requests.answer_mount`:
drivers/dlm/admission.py, or drivers/links/mounts.py.
"""
