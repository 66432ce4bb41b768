"""Control of fs/dlm, the lock manager in stock kernels. port.py defines each daemon's interface."""
