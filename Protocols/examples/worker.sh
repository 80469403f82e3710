#!/usr/bin/env bash
# Consumes a topic as a worker of a share group, and accepts each record after printing it.
#
#     ./worker.sh localhost:9092 GROUP TOPIC
#
# Requires curl and jq. Exits when a request fails.
set -euo pipefail
[ $# -eq 3 ] || { echo "usage: $0 HOST:PORT GROUP TOPIC" >&2; exit 2; }
address=$1
worker=$(jq -nc --arg group "$2" --arg worker "$(cat /proc/sys/kernel/random/uuid)" '{$group, $worker}')

# call METHOD REQUEST
call() {
    curl --silent --show-error --fail-with-body --header 'content-type: application/json' --data "$2" \
        "http://$address/millrace.v1.Queues/$1"
}

while true; do
    response=$(call Acquire "$(jq -c --arg topic "$3" '. + {topics: [$topic]}' <<<"$worker")")
    job=$(jq -c '.records[0] // empty' <<<"$response")
    [ -n "$job" ] || continue
    jq -r '"\(.topic) \(.partition) \(.record.offset) \(.record.value.text)"' <<<"$job"
    call Acknowledge "$(jq -c --argjson worker "$worker" \
        '$worker + {acknowledgements: [{topic, partition, offset: .record.offset, type: "ACKNOWLEDGE_TYPE_ACCEPT"}]}' \
        <<<"$job")" >/dev/null
done
