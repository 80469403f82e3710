#!/bin/sh
# Waits until this node is safe to stop, and logs why it waits. It times out after 10 minutes, which leaves 5 minutes
# of the grace period for a graceful shutdown.
set -u

# Kubernetes discards the output of a hook that succeeds, so this writes to the node's log, in the node's format.
log() {
    printf '{"time":"%s","level":"%s","node":"%s","message":"preStop: %s"}\n' "$(date -u +%FT%T.%3NZ)" "$1" \
        "$MILLRACE_PROCESS_ROLES-$MILLRACE_NODE_ID" "$(printf %s "$2" | tr '\n"\134' " '/")" >>/proc/1/fd/2 || true
}

# The output of a hook that fails becomes a FailedPreStopHook event.
give_up() {
    log warning "$1"
    echo "$1" >&2
    exit 1
}

deadline=$(($(date +%s) + 600))
logged=
while true; do
    # The secret is piped so that it does not appear in the process list.
    response=$(sed -n '1s/^/authorization: Node /p' /etc/millrace/cluster.secret |
        curl --header @- --cacert /etc/millrace/ca.crt --connect-to ::127.0.0.1: --silent --show-error \
            --max-time 5 --write-out '%{http_code}' "https://$ADDRESS/safe-to-stop" 2>&1)
    status=$?
    reason=$(printf %s "${response%???}" | sed 's/^{"ok":false,"reason":"\(.*\)"}$/\1/')
    case $status:$response in
    0:*200) log info "the node is safe to stop" && exit ;;
    # curl exits with 28 after a timeout.
    0:*5?? | 0:*408 | 0:*429 | 28:*) ;;
    *) give_up "can't check whether the node is safe to stop: $reason" ;;
    esac
    [ "$(date +%s)" -lt "$deadline" ] || give_up "stopping after 10 minutes, although it is not safe: $reason"
    [ "$reason" = "$logged" ] || log info "waiting to stop: $reason"
    logged=$reason
    sleep 2
done
