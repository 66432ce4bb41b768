"""The simulated cluster with the driver dlm."""
