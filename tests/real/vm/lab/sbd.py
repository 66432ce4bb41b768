"""sbd in a guest without systemd."""

from typing import Final

SYSTEMCTL: Final = """cat >/usr/local/bin/systemctl <<'END'
#!/bin/sh
[ "$1" = start ] || exit 0
modprobe softdog; set -a; . /etc/default/sbd
[ "$DELAY" = yes ] || SBD_DELAY_START=no
exec /usr/sbin/sbd $SBD_OPTS -p /run/sbd.pid watch >/out/sbd.output 2>&1
END
chmod +x /usr/local/bin/systemctl"""
"""Installs a systemctl that starts sbd as `fence setup sbd` has configured it; with DELAY=yes as late as at boot."""
