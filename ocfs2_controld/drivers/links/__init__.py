"""The links driver: a mount group is a heartbeat region with one symbolic link per member."""
