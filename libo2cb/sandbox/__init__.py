"""The sandbox: a whole cluster on one machine, with the real daemons and without root."""
