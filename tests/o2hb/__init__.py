"""The O2CB engine itself against a model of o2hb and of the control volume: scenes, a search and a simulation."""
