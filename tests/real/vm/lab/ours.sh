#!/bin/bash
# In a guest: have manager.py do something. It answers with the output, a NUL, and the exit code.
exec 3<>/dev/tcp/127.0.0.1/7001 || exit 126
{ printf '%s\0' "$@"; echo; } >&3
shopt -s lastpipe
cat <&3 | mapfile -d '' -t answer
printf %s "${answer[0]}"
exit $((${answer[1]:-126}))
