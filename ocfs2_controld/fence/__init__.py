"""Fencing: which node fences which, and when. Start at coordinator.py.

Its RunFence action is run by runtime/tasks.py, which calls one of the fence methods in libo2cb/fence/methods/.
libo2cb/fence/method.py says how to add one.
"""
