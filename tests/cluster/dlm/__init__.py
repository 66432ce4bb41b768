"""The simulated cluster with the dlm driver."""
