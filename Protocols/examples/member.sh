#!/usr/bin/env bash
# Consumes a topic as a member of a consumer group, prints the records, and commits their offsets.
#
#     ./member.sh localhost:9092 GROUP TOPIC
#
# Requires curl and jq. Exits when the connection closes.
set -euo pipefail
[ $# -eq 3 ] || { echo "usage: $0 HOST:PORT GROUP TOPIC" >&2; exit 2; }
address=$1 group=$2 topic=$3
member=$(cat /proc/sys/kernel/random/uuid)

# call METHOD REQUEST
call() {
    curl --silent --show-error --fail --no-buffer --http2-prior-knowledge \
        --header 'content-type: application/json' --data "$2" \
        "http://$address/millrace.v1.Groups/$1"
}

# The open stream maintains the membership, and delivers one event per line.
exec 3< <(call Join "$(jq -nc --arg group "$group" --arg topic "$topic" --arg member "$member" \
    '{$group, memberId: $member, topics: [$topic], records: {}}')")
# Ignore a failure of Leave: after Ctrl-C the stream is closed and the member has already left.
trap 'call Leave "{\"group\": \"$group\", \"memberId\": \"$member\"}" &>/dev/null || true' EXIT
trap exit INT TERM

while read -r event <&3; do
    sender=$(jq -c --arg group "$group" '{$group, memberId, memberEpoch}' <<<"$event")
    case $event in
    *'"assignment":'*)
        # All received records are committed, so acknowledge the revocation of any other partitions.
        call UpdateMember "$(jq -c --argjson sender "$sender" '$sender + {hasOwned: true, owned:
            [.assignment.partitions[]? | {topic, partitions: [.partition]}]}' <<<"$event")" >/dev/null
        ;;
    *'"records":'*)
        jq -r '.records.records[]?.value.text' <<<"$event"
        call CommitOffsets "$(jq -c --argjson sender "$sender" '$sender + {offsets:
            [.records | {topic, partition, offset: .nextOffset}]}' <<<"$event")" >/dev/null
        ;;
    *) echo "$event" >&2 ;;
    esac
done
