#!/usr/bin/env bash
# Prints the records of a topic as a worker of a share group, and accepts each when it is printed.
#
#     ./worker.sh localhost:9092 GROUP TOPIC
#
# It needs curl and jq, and ends when a call fails.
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
    answer=$(call Acquire "$(jq -c --arg topic "$3" '. + {topics: [$topic]}' <<<"$worker")")
    job=$(jq -c '.records[0] // empty' <<<"$answer")
    [ -n "$job" ] || continue
    jq -r '"\(.topic) \(.partition) \(.record.offset) \(.record.value.text)"' <<<"$job"
    call Acknowledge "$(jq -c --argjson worker "$worker" \
        '$worker + {verdicts: [{topic, partition, offset: .record.offset, verdict: "VERDICT_ACCEPT"}]}' <<<"$job")" >/dev/null
done
