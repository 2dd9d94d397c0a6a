#!/bin/sh
# kubectl for the cluster of gated.py. Its daemons are processes of this machine, so `exec` runs its command here.
[ "$1" = exec ] || exec "$REAL_KUBECTL" "$@"
while [ "$1" != -- ]; do
    case $1 in daemon-*) node=${1#daemon-} ;; esac
    shift
done
shift
# With DAEMON_KUBECONFIG, the command also has the daemon's access to the API server.
exec env -i PATH="$DAEMON_PATH" ${DAEMON_KUBECONFIG:+KUBECONFIG="$DAEMON_KUBECONFIG" NODE_NAME="$node"} "$@"
