"""The event loop: sockets, threads, and the execution of the state machine's actions."""
