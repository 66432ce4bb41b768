"""A simulated cluster that runs both daemons' real controllers, shared by simulation, search and transcripts."""
