#!/bin/sh
# kubectl for the cluster of gated.py. Its daemons are processes of this machine, so `exec` runs its command here.
[ "$1" = exec ] || exec "$REAL_KUBECTL" "$@"
while [ "$1" != -- ]; do shift; done
shift
exec env -i PATH="$DAEMON_PATH" "$@"
