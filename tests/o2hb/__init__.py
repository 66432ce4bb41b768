"""The O2CB engine against a model of o2hb and of the control volume: scenarios, a search and a simulation."""
