"""A simulated cluster that runs both daemons' real controllers. Simulation, search and transcripts share it."""
