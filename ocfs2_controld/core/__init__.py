"""State, events, actions, the replicated table, and the interfaces that the other layers implement."""
