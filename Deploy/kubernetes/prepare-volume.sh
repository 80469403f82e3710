#!/bin/sh
# Runs before a node starts, and exits when its volume is ready.
set -eu
trap 'exit 1' TERM

while [ -e "/etc/millrace/hold-$MILLRACE_NODE_ID" ]; do
    echo "The ConfigMap 'hold' keeps this node stopped."
    sleep 5
done

if [ "$MILLRACE_PROCESS_ROLES" = broker ]; then
    [ -n "${MILLRACE_BROKER_RACK:-}" ] ||
        echo "This broker has no rack, because its pod has no zone label; see Deploy/kubernetes.md."
    exec millrace storage format --config /etc/millrace/node.properties --cluster-id "$CLUSTER_ID" --ignore-formatted
fi

# A controller can't distinguish a new cluster from a lost volume, so it never formats automatically.
until [ -e /var/lib/millrace/data/meta.properties ]; do
    echo "This controller waits until its volume is formatted; see Deploy/kubernetes.md."
    sleep 5
done
