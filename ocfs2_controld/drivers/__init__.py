"""The kernel interfaces that mount groups can run on. core/driver.py is the interface that both implement.

dlm is for stock kernels, and links for a patched o2cb and the sandbox. dlm/driver.py lists how they differ.
"""
