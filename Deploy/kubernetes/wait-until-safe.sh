#!/bin/sh
# Waits until this node is safe to stop. It times out after 10 minutes, which leaves 5 minutes of the grace
# period for a graceful shutdown. The secret is piped so that it does not appear in the process list.
sed -n '1s/^/authorization: Node /p' /etc/millrace/cluster.secret |
    curl --header @- --cacert /etc/millrace/ca.crt --connect-to ::127.0.0.1: --silent --show-error --fail \
        --max-time 5 --retry 300 --retry-delay 2 --retry-max-time 600 "https://$ADDRESS/safe-to-stop"
