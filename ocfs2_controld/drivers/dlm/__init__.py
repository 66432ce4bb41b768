"""The dlm driver: a mount group is a lockspace of fs/dlm. Everything specific to that driver is here."""
