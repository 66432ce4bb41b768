"""Infrastructure for both daemons: record server, pid file, signals, logging, the DUMP buffer and systemd units."""
