#!/bin/sh
# A fence agent for the lab's power strip, which is on the host (fencing.py) and sees the files of /out.
while IFS='=' read -r name value; do
  case $name in action) action=$value ;; plug) plug=$value ;; esac
done
case $action in
metadata)
  echo '<resource-agent name="fence_lab"><parameters><parameter name="action"/><parameter name="plug"/></parameters>'
  echo '<actions><action name="off"/><action name="status"/><action name="monitor"/></actions></resource-agent>'
  ;;
off)
  : >"/out/fence/$plug.$$.ask"
  while [ -e "/out/fence/$plug.$$.ask" ]; do sleep 0.2; done
  ;;
status) [ ! -e "/kept/$plug.off" ] || exit 2 ;;
monitor) ;;
*) exit 1 ;;
esac
